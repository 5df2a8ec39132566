"""`durable_console.reviving` of version 0.1."""

from durable_console._service.actions.operations import retry as run_again

__all__ = ["run_again"]
