"""`durable_console.acts` of version 0.1."""

from durable_console._web.forms import Act, Acts, Job, page_of

__all__ = ["Act", "Acts", "Job", "page_of"]
