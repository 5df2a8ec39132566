"""`durable_console.command` of version 0.1."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_console import _cli as _cli
from durable_console._cli.options import (
    F,
    P,
    Trouble,
    known,
    print_json,
    takes_store,
    use,
    with_store,
)

__all__ = ["F", "P", "Trouble", "known", "print_json", "takes_store", "use", "with_store"]
