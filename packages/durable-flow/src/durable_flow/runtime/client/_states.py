"""Explains what to write if `workflows(state=)` gets a word that only `runs(status=)` takes."""

from collections.abc import Generator
from contextlib import contextmanager

_OPEN = "'due', 'running', 'retrying', 'sleeping' and 'waiting'"
_INSTEAD = {
    "open": f"ask for each of {_OPEN}",
    "unfinished": f"ask for each of 'failed', {_OPEN}",
    "succeeded": "write 'finished', which includes cancelled workflows",
    "cancelled": "write 'finished', which includes workflows that have succeeded",
    "timed_out": "write 'finished', which includes all that have succeeded or were cancelled",
}


@contextmanager
def advising_on(state: object) -> Generator[None]:
    """Adds advice to the `ValueError` with which a store refuses a state such as "open".

    The state is not checked beforehand, because a third-party store may accept it.
    """
    try:
        yield
    except ValueError as refusal:
        if not isinstance(state, str) or state not in _INSTEAD:
            raise
        raise ValueError(
            f"{refusal}. {state!r} is a status of runs: {_INSTEAD[state]}, or call "
            f"runs(status={state!r}) for a @workflow or a job"
        ) from None
