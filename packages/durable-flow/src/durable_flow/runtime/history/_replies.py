"""Where a run's history has its reply to a request. The engine writes it, and `ask` may read it."""

from durable_core import keys


def reply_key(entry: str) -> str:
    """Returns the name of the step that replies to a message."""
    return f"reply to message {keys.inbox_number(entry)}"
