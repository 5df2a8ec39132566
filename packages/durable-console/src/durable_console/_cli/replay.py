"""`durable replay`: checks new code against the histories in a store, for a deploy pipeline."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Never, TypeAlias, TypeGuard, cast

import click

from durable_console._cli import application
from durable_console._cli.options import (
    Trouble,
    check_chosen_queue,
    chosen_queue,
    print_json,
    refuse_queue,
    with_store,
)
from durable_console._service.reading import queries
from durable_console._service.text import formatting
from durable_core import Store, keys
from durable_core.errors import Misconfigured
from durable_flow.runtime import status
from durable_flow.runtime.history.reader import Reader

if TYPE_CHECKING:
    from durable_flow.runtime import Run

Function: TypeAlias = "Callable[[Run[Never]], Awaitable[object]]"


@dataclass(frozen=True, slots=True)
class Functions:
    """The workflow functions by name, as a worker takes them. `fallback` is for all other ids."""

    named: Mapping[str, Function]
    fallback: Function | None = None

    def of(self, workflow: str) -> Function | None:
        """Returns the function of a workflow."""
        name = queries.body_of(workflow)
        function = self.named.get(name)
        if function is None and name == workflow:
            function = self.named.get("")
        return function or self.fallback


@click.command()
@click.argument("code", metavar="MODULE:ATTRIBUTE")
@click.argument("prefix", default="")
@click.option(
    "--finished", is_flag=True, help="Also check finished workflows, and compare their results."
)
@click.option("--limit", type=click.IntRange(1), help="Check at most this many workflows.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per checked workflow.")
@with_store
async def replay(
    store: Store, code: str, prefix: str, finished: bool, limit: int | None, as_json: bool
) -> None:
    """Check new code against workflows in flight; no step runs.

    MODULE:ATTRIBUTE is a workflow function, or the dict of functions that the worker gets. PREFIX
    is the id of one workflow, or the beginning of several. The exit status is 1 if the code is
    incompatible with a history, as when a worker would hold the workflow.

    `durable replay shop.workflows:order`
    """
    # it loads the engine, which no other command needs
    from durable_flow.runtime.execution import replay_check

    if finished:
        refuse_queue("a finished workflow belongs to no queue")
    functions = _load_functions(code, serves_all=bool(prefix))
    checked = failed = of_later_release = 0
    left_out = Counter[str]()
    async for workflow in _ids_to_check(store, prefix, finished=finished):
        if (function := functions.of(workflow)) is None:
            left_out[queries.body_of(workflow)] += 1
            continue
        if checked == limit:
            click.echo(f"stopped at --limit {limit}: there are more", err=True)
            break
        try:
            replayed = await replay_check.replay(store, workflow, function)
        except LookupError:  # it was deleted meanwhile, or has recorded nothing yet
            continue
        except Misconfigured as refused:
            if not Reader(await store.checkpointer.load(workflow)).is_of_later_release:
                raise
            click.echo(formatting.one_line(str(refused)), err=True)
            of_later_release += 1
            continue
        checked += 1
        failed += not replayed.ok
        if as_json:
            print_json({**asdict(replayed), "ok": replayed.ok})
        elif not replayed.ok:
            click.echo(formatting.indented(str(replayed)))
    click.echo(_summarize(code, checked, failed, left_out), err=as_json)
    if of_later_release:
        raise Trouble(f"the check is incomplete: a later release has run {of_later_release} more")
    if failed:
        raise click.exceptions.Exit(1)


def _summarize(code: str, checked: int, failed: int, left_out: Counter[str]) -> str:
    """Returns the last line. Raises: `Trouble` if the code has no function for any workflow."""
    others = ", ".join(
        f"{formatting.one_line(name)} ({count})" for name, count in left_out.most_common(10)
    )
    if not checked and others:
        raise Trouble(
            f"nothing was checked, because {code} has no function for these workflows: {others}"
        )
    summary = f"{checked} replayed, {failed} incompatible"
    if others:
        summary += f"; no function for {others}"
    return summary


def _load_functions(code: str, *, serves_all: bool) -> Functions:
    """Imports the functions.

    A single one serves the ids that `serve` would give it, or with `serves_all` every id.
    """
    found = application.imported(code, "replay", "shop.workflows:order")
    if _is_dict_of_functions(found):
        return Functions(found)
    if not callable(found):
        raise Trouble(f"{code} is neither a workflow function nor a dict of them")
    function = cast("Function", found)  # the replay refuses what is no workflow function
    named = {getattr(function, "__name__", ""): function, "": function}
    return Functions(named, fallback=function if serves_all else None)


def _is_dict_of_functions(found: object) -> TypeGuard[Mapping[str, Function]]:
    if not isinstance(found, Mapping):
        return False
    values = cast("Mapping[object, object]", found).values()  # as in any mapping
    return all(map(callable, values))


async def _ids_to_check(store: Store, prefix: str, *, finished: bool) -> AsyncIterator[str]:
    """Yields the ids to check, each once. Schedules are the library's own workflows."""
    if prefix and await status(store, prefix) is not None:
        await check_chosen_queue(store, prefix)
        yield prefix
        return
    if prefix and not await store.workflows(prefix=prefix, limit=1):
        raise Trouble(f"there is no workflow whose id begins with {prefix}")
    # a list for each state would miss the workflows that change their state meanwhile
    async for one in queries.all_in(store, None, prefix):
        is_elsewhere = chosen_queue() and one.other_queue
        is_wanted = finished or one.state != "finished"
        if is_wanted and not is_elsewhere and not one.workflow.startswith(keys.OWN_WORKFLOWS):
            yield one.workflow
