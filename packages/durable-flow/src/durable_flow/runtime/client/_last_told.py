"""Reads the last entry of a stream, which is a workflow's state or progress: `last_told`."""

from dataclasses import replace
from typing import overload

from durable_core import keys
from durable_core.backend.drivers import check_not_joined
from durable_core.codec import as_name
from durable_core.contract import Durable, Published, StreamEnd, Streams, offers
from durable_core.parsing import Parser, check_parser, parsed
from durable_flow.runtime._operations.store_calls import streams_of

_PAGE = 1_000  # entries


@overload
async def last_told[E](
    durable: Durable[E], workflow: str, /, *, step: str = ""
) -> Published[object] | None: ...


@overload
async def last_told[E, T](
    durable: Durable[E], workflow: str, parse: Parser[T], /, *, step: str = ""
) -> Published[T] | None: ...


async def last_told[E](
    durable: Durable[E], workflow: str, parse: Parser[object] = object, /, *, step: str = ""
) -> Published[object] | None:
    """Returns the last entry that a workflow published with `tell`, such as its progress.

    The call needs no worker. `told(after=entry.number)` yields the later entries.

    Args:
        durable: The store.
        workflow: The id of the workflow.
        parse: The type of the value, or a parser function. By default the value is returned in the
            stored form.
        step: Only entries of steps whose names begin with this prefix count. Unless the very last
            entry matches, the whole stream is read.

    Returns:
        The entry, which is a `Published` with the `value`, its `number` in the stream, the time
        `at` and the `step`. `None` if the workflow has published none or is unknown.

    Raises:
        NotParsed: `parse` refuses the value.
        Misconfigured: The store does not support streams.

    Example:
        ```python
        if entry := await last_told(store, "import/7", Progress):
            print(entry.value.done, entry.at)
        ```
    """
    workflow = as_name(workflow)
    keys.check_workflow(workflow)
    check_parser(parse)
    if (step := as_name(step)) != "":
        keys.check_name(step, "step", workflow=workflow)
    check_not_joined(durable, "last_told")
    entry = await _find_last(streams_of(durable.checkpointer), workflow, step)
    if entry is None:
        return None
    return replace(entry, value=parsed(workflow, entry.step, parse, entry.value))


async def _find_last(streams: Streams, workflow: str, step: str) -> Published[object] | None:
    """Finds the entry that `last_told` returns.

    [RUN-LAST-TOLD] `last_told` returns the latest entry that counts, also after `Again`, a failure
        and the end. If `parse` refuses the entry, no older entry is returned instead.
    """
    checkpointer = streams  # a second name, so that `offers` does not narrow `streams`
    if offers(checkpointer, StreamEnd):
        last = await checkpointer.last_number(workflow)
        if not last:
            return None
        if entry := await _last_after(streams, workflow, step, last - 1):
            return entry
    return await _last_after(streams, workflow, step, 0)


async def _last_after(
    streams: Streams, workflow: str, step: str, after: int
) -> Published[object] | None:
    """Returns the last entry after number `after` whose step name begins with `step`."""
    found = None
    while True:
        page = await streams.published(workflow, after=after, limit=_PAGE)
        found = next((one for one in reversed(page) if one.step.startswith(step)), found)
        if len(page) < _PAGE:
            return found
        after = page[-1].number
