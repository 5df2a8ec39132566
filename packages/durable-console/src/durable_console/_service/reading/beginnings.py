"""Reads how each of many runs has begun, without loading their histories."""

from collections.abc import Mapping, Sequence
from typing import Protocol

from durable_core import Store
from durable_core.contract import Listed
from durable_core.engines.stores import agrees_with_load
from durable_flow.runtime._interface.histories import VERSION_KEYS, Beginning, beginning_of

_FIRST_KEYS = 8  # more than a start writes


class _Outlines(Protocol):
    """A checkpointer that reads a little of many histories in one call, as our stores do."""

    async def outlines(
        self, workflows: Sequence[str], keys: Sequence[str], first: int, /
    ) -> Mapping[str, Mapping[str, object]]:
        """Returns each workflow's records under `keys`, and its `first` keys without values.

        All of a workflow is read at one instant. One without a record may be left out.
        """
        ...


async def read_beginnings(store: Store, runs: Sequence[Listed]) -> list[Beginning]:
    """Returns what each run's whole history would show. Raises: `NotParsed`."""
    checkpointer = store.checkpointer
    if not agrees_with_load(checkpointer, "outlines", _Outlines):
        return [await _load_beginning(store, one) for one in runs]
    workflows = [one.workflow for one in runs]
    outlines = await checkpointer.outlines(workflows, VERSION_KEYS, _FIRST_KEYS)
    beginnings: list[Beginning] = []
    for one in runs:
        outline = outlines.get(one.workflow, {})
        beginning = beginning_of(outline, one)
        # Further keys cannot change a version. But they may show one, as behind many messages.
        if beginning.version is None and len(outline) >= _FIRST_KEYS:
            beginning = await _load_beginning(store, one)
        beginnings.append(beginning)
    return beginnings


async def _load_beginning(store: Store, run: Listed) -> Beginning:
    return beginning_of(await store.checkpointer.load(run.workflow), run)
