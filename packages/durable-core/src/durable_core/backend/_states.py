"""Tells a caller what to write for a word that only `runs(status=)` or `--state` takes."""

_OPEN = "'due', 'running', 'retrying', 'sleeping' and 'waiting'"
_INSTEAD = {
    "open": f"ask for each of {_OPEN}",
    "unfinished": f"ask for each of 'failed', {_OPEN}",
    "succeeded": "write 'finished', which includes cancelled workflows",
    "cancelled": "write 'finished', which includes workflows that have succeeded",
    "timed_out": "write 'finished', which includes all that have succeeded or were cancelled",
}


def refuse_status(state: object) -> None:
    """Raises `ValueError` for such a word, because no single state has its meaning."""
    if isinstance(state, str) and state in _INSTEAD:
        raise ValueError(
            f"state must be one of a store's states, and {state!r} is a status of runs: "
            f"{_INSTEAD[state]}, or call runs(status={state!r}) for a @workflow or a job"
        )
