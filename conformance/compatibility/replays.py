"""Gives the workflows of a restored store to `replay`, before a worker changes them.

RUN-REPLAY-UNCHANGED
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Never, cast

from conformance.compatibility.cases import TAKES_ALL_STORED_DATA
from conformance.compatibility.fixture import WRITERS, Fixture
from durable_core.contract import Catalog, Durable, Listed, offers
from durable_flow.runtime import Run, workflows
from durable_flow.runtime._functions.versions import group_by_name, version_of
from durable_flow.runtime.execution.replay_check import replay
from durable_flow.runtime.history._held import held_at

type Function = Callable[[Run[Never]], Awaitable[object]]
type Functions = Mapping[str, Function] | Iterable[Function] | Function

# The checks of these writers count how often the code outside steps runs, as a dry run does too.
# `test_stored_replays.py` opens their stores itself.
COUNTING = ("baskets", "batches", "notes", "reminders")

# For each writer, the workflows that its check gives to changed code, which `replay` may refuse.
_CHANGED = {
    "cleanups": ("skipping/", "unseen/"),
    "couriers": ("freight/dismissed", "freight/shielding"),
    "handlers": ("parcel/",),
    "parcels": ("customs/moved",),
}


def is_replayed(fixture: Fixture) -> bool:
    """Takes one store for each writer, since a dry run goes by the records alone."""
    return TAKES_ALL_STORED_DATA or fixture.layout.name == WRITERS[fixture.writer][0]


class Replays:
    """Checks each workflow once, when the first worker with its function is about to begin."""

    def __init__(self, fixture: Fixture) -> None:
        self._changed = _CHANGED.get(fixture.writer, ())
        self.checked: set[str] = set()
        self.refusals: list[str] = []

    async def check(self, store: Durable, functions: Functions) -> None:
        """Replays the workflows with these functions, and with a new patch above each."""
        named = _by_name(functions)
        for one in await _listed_in(store):
            function = named.get(one.workflow.partition("/")[0])
            is_done = one.workflow in self.checked or one.workflow.startswith(self._changed)
            if function is None or is_done:
                continue
            self.checked.add(one.workflow)
            if held_at(one):  # `replay` has to report that
                continue
            for code in filter(None, [function, _with_patch(function)]):
                with suppress(LookupError):  # it has no records yet
                    if not (replayed := await replay(store, one.workflow, code)):
                        self.refusals.append(f"{one.state}: {replayed}")


async def _listed_in(store: object) -> Iterable[Listed]:
    """Returns nothing for a split store, which cannot list its workflows."""
    return await workflows(store, limit=1000) if offers(store, Catalog) else ()


def _by_name(functions: Functions) -> Mapping[str, Function]:
    if isinstance(functions, Mapping):
        return cast("Mapping[str, Function]", functions)
    is_several = isinstance(functions, list | tuple)
    several = cast("Iterable[Function]", functions if is_several else [functions])
    return group_by_name(getattr(one, "workflow", one) for one in several) or {}


def _with_patch(function: Function) -> Function | None:
    """Returns `None` for an entity and for versions, which nothing may wrap."""
    if hasattr(function, "_run_line") or version_of(function) != 1:
        return None

    async def patched(run: Run[Never]) -> object:
        await run.patched("added since")
        return await function(run)

    return patched
