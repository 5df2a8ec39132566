"""`durable_console.acts` of version 0.1."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_console import _web as _web
from durable_console._web.forms import Act, Acts, Job, page_of

__all__ = ["Act", "Acts", "Job", "page_of"]
