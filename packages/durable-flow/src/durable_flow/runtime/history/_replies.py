"""The name of the step in which a workflow replies to `ask`, which may read the reply there."""

from durable_core import keys


def reply_key(entry: str) -> str:
    """Returns the name of the step that replies to a message."""
    return f"reply to message {keys.inbox_number(entry)}"
