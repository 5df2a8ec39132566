"""ANY-VALID for arguments of a wrong type, and for filters and tags that no store takes."""

from collections.abc import Awaitable
from enum import StrEnum

from durable_conformance._models.programs.calls import Dynamic
from durable_conformance._suite._common import begun, lists, unchanged
from durable_conformance._suite.everywhere import TAKE_AN_ID, every_call, refused
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import holds, raises, same
from durable_core.contract import NameCatalog, Tags
from durable_core.keys import MAX_TAGS


class _Name(StrEnum):
    """A `str` subclass, of which a driver might send either the name or the value."""

    MEMBER = "value"


_NO_NAMES: tuple[Dynamic, ...] = (_Name.MEMBER, 7)
_SECONDS: Dynamic = 60
_NO_STATE: Dynamic = "done"


async def _refused_for_its_type(call: Awaitable[object], what: str) -> None:
    raised = await raises(call, Exception, what)
    is_refusal = isinstance(raised, (TypeError, ValueError))
    holds(is_refusal, f"{what}: a TypeError or a ValueError", repr(raised))


@shows("ANY-VALID")
async def wrong_types_are_refused(bench: Bench) -> None:
    """A name is a `str` and no subclass of it, and a number is neither a duration nor a time."""
    turn = await begun(bench)
    workflow, durable = turn.holder.workflow, bench.durable
    async with unchanged(bench, workflow, "refused calls"):
        for bad in _NO_NAMES:
            calls = every_call(durable, turn, bad)
            for name in TAKE_AN_ID:
                await _refused_for_its_type(calls[name](), f"{name} of {bad!r}")
            calls = every_call(durable, turn, workflow, key=bad, once=bad)
            for name in ("supply", "record", "arrive", "append", "deliver"):
                await _refused_for_its_type(calls[name](), f"{name} with {bad!r} as key or `once`")
    await _refused_for_its_type(durable.begin(_SECONDS, LONG), "begin with a number as its wait")
    await _refused_for_its_type(durable.begin(NOW, _SECONDS), "begin with a number as its budget")
    await _refused_for_its_type(durable.pause(turn, _SECONDS), "pause until a number")
    holds(await durable.renew(turn) is not None, "the turn goes on after refused calls", "lost")
    await bench.nothing_due("every call was refused")


@shows("ANY-VALID", when=lists)
async def an_unknown_state_is_refused(bench: Bench) -> None:
    """An unknown state is an error: an empty page would suggest that no workflow is in it."""
    await refused(bench.catalog.workflows(state=_NO_STATE), f"workflows in the state {_NO_STATE!r}")


@shows("ANY-VALID", of=NameCatalog)
async def a_filter_that_no_name_matches_is_refused(bench: Bench) -> None:
    """`workflows_by_name` refuses a name with a slash, and a state that is not in `State`."""
    catalog = bench.as_a(NameCatalog)
    await refused(catalog.workflows_by_name(name="order/42"), "workflows_by_name with an id")
    await refused(catalog.workflows_by_name(state=_NO_STATE), f"workflows_by_name in {_NO_STATE!r}")


@shows("ANY-VALID", of=Tags)
async def too_many_tags_are_refused(bench: Bench) -> None:
    """More than `keys.MAX_TAGS` tags are refused, both when set and when searched for."""
    store, holder = bench.as_a(Tags), (await begun(bench)).holder
    tags = {f"tag {number}": "1" for number in range(MAX_TAGS + 1)}
    await refused(store.tag(holder, tags), f"tag with {len(tags)} tags")
    await refused(store.workflows(tags=tags), f"workflows with {len(tags)} tags")
    same(dict(await store.tags_of(holder.workflow)), {}, "the tags after a refused call")
