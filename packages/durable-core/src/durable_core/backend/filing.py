"""Checks and encodes the arguments of `Filer`, before a store writes anything. [FIL-VALID]"""

from collections.abc import Callable, Mapping

from durable_core import keys

__all__ = ["encode_finished", "encode_records"]

_OF_START_OR_END = (keys.INPUT, keys.LIFE, keys.STARTED, keys.PARENT, keys.CANCEL, keys.OUTCOME)


def encode_records[Encoded](
    workflow: str,
    records: Mapping[str, object],
    encode: Callable[[str, str, object], Encoded],
    *,
    allow_empty: bool = False,
) -> dict[str, Encoded]:
    """Returns the encodings of the records for the holder's own workflow.

    Args:
        workflow: The holder's workflow.
        records: The values by key.
        encode: Takes a workflow, a key and a value.
        allow_empty: True for `file_and_restart`, which recognizes its repeat by the input.
    """
    keys.check_workflow(workflow)
    if not records and not allow_empty:
        raise ValueError(f"`file` needs at least one record of workflow {workflow!r} itself")
    for key in records:
        if key in _OF_START_OR_END:
            raise ValueError(
                f"cannot file the key {key!r} of workflow {workflow!r}: a start or an end writes it"
            )
    return _encode_history(workflow, records, encode)


def encode_finished[Encoded](
    workflow: str,
    finished: Mapping[str, Mapping[str, object]],
    encode: Callable[[str, str, object], Encoded],
) -> dict[str, dict[str, Encoded]]:
    """Returns the encodings of the finished workflows that a pass of `workflow` adds."""
    for other, history in finished.items():
        keys.check_workflow(other)
        if other == workflow:
            raise ValueError(f"workflow {workflow!r} cannot file itself as finished")
        if list(history)[-1:] != [keys.OUTCOME]:
            raise ValueError(
                f"cannot file workflow {other!r}: its last key must be {keys.OUTCOME!r}"
            )
    return {other: _encode_history(other, history, encode) for other, history in finished.items()}


def _encode_history[Encoded](
    workflow: str, records: Mapping[str, object], encode: Callable[[str, str, object], Encoded]
) -> dict[str, Encoded]:
    for key in records:
        keys.check_key(workflow, key)
        if key.startswith(keys.INBOX):
            raise ValueError(
                f"cannot file the key {key!r} of workflow {workflow!r}: the store numbers messages"
            )
    return {key: encode(workflow, key, value) for key, value in records.items()}
