"""The records whose value is a moment, in ISO 8601.

| Key | The moment | A fork copies it |
| --- | --- | --- |
| `sleep:<call>` | the end of a sleep | yes |
| `clock:<call>` | the result of `run.now` | yes |
| `until:<call>` | the timeout of a wait | with the wait's result |
| `life:background:<n>:<step>` | a retry of a step that failed in a background task | no |
| `life:start:at` | the start of the workflow | no |
"""

from datetime import datetime

from durable_core import keys
from durable_core.engines.records import History, count_numbered


def moment_at(records: History, key: str) -> datetime:
    """Returns the moment under a key. Raises `ValueError` for another value."""
    return datetime.fromisoformat(str(records[key]))


def sleep_end(records: History, call: str) -> datetime:
    """Returns when a recorded sleep ends."""
    return moment_at(records, keys.SLEEP + call)


# Retries in the background [RUN-CAUGHT-BACKGROUND]


def background_key(step: str, retry: int) -> str:
    """Returns the key for the time of a retry. Retries count from 1."""
    return f"{keys.BACKGROUND}{retry}:{step}"


def background_retries(records: History, step: str) -> int:
    """Returns how many retries of a step have been given a time."""
    return count_numbered(records, keys.BACKGROUND, f":{step}")


def background_due(records: History, step: str, retry: int) -> datetime:
    """Returns when one of the `background_retries` is due."""
    return moment_at(records, background_key(step, retry))
