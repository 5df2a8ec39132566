"""`durable_console.command` of version 0.1."""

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
