"""`durable upgrade --check`: lists what needs a person before the workers of this release start."""

from __future__ import annotations

from collections import Counter
from dataclasses import asdict, dataclass

import click

from durable_console._cli.options import Trouble, chosen_queue, print_json, with_store
from durable_console._cli.replay import Function, ids_to_check, load_functions
from durable_console._service.reading import queries
from durable_console._service.text import formatting
from durable_core import Store
from durable_core._flow import describe_older_workers, find_older_workers
from durable_core._flow.history import command_line
from durable_core.errors import DurableError


@dataclass(frozen=True, slots=True)
class Obstacle:
    """Why a workflow would not go on by itself, and what gets it on without an earlier release."""

    workflow: str
    problem: str
    way_on: str


@click.command()
@click.argument("code", metavar="MODULE:ATTRIBUTE")
@click.argument("prefix", default="")
@click.option("--check", is_flag=True, help="Only list what needs a person. This is required.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per such workflow.")
@with_store
async def upgrade(store: Store, code: str, prefix: str, check: bool, as_json: bool) -> None:
    """List the workflows that need a person before an upgrade.

    It replays each unfinished or failed workflow with this release. No step runs and nothing is
    written, so the earlier workers may run meanwhile. It sees only what each workflow has done so
    far: run `durable check` too.

    MODULE:ATTRIBUTE is a workflow function, or the dict of functions that the worker gets. PREFIX
    is the id of one workflow, or the beginning of several. The exit status is 1 if a workflow needs
    a person, or has no function.

    `durable upgrade --check shop.workflows:FUNCTIONS`
    """
    if not check:
        raise click.UsageError("stored workflows need no migration: add --check to check them")
    functions = load_functions(code, serves_all=bool(prefix))
    checked = blocked = 0
    left_out = Counter[str]()
    async for workflow in ids_to_check(store, prefix, finished=False):
        if (function := functions.of(workflow)) is None:
            left_out[queries.body_of(workflow)] += 1
            continue
        checked += 1
        if (obstacle := await _find_obstacle(store, workflow, function)) is not None:
            blocked += 1
            _print(obstacle, as_json=as_json)
    await _warn_of_older_workers(store)
    needs = formatting.count(blocked, "needs", "need")
    click.echo(f"{checked} replayed, {needs} a person", err=as_json)
    if left_out:
        names = (f"{formatting.one_line(name)} ({n})" for name, n in left_out.most_common(10))
        raise Trouble(f"the check is incomplete: {code} has no function for {', '.join(names)}")
    if blocked:
        raise click.exceptions.Exit(1)


async def _find_obstacle(store: Store, workflow: str, function: Function) -> Obstacle | None:
    # it loads the engine, which few other commands need
    from durable_core.execution import replay_check

    try:
        replayed = await replay_check.replay(store, workflow, function)
    except LookupError:  # it was deleted meanwhile, or has recorded nothing yet
        return None
    except DurableError as refused:
        return Obstacle(workflow, str(refused), _way_on(workflow))
    if replayed.ok:
        return None
    return Obstacle(workflow, "; ".join(replayed.problems), _way_on(workflow))


def _way_on(workflow: str) -> str:
    return (
        "Change the code, and check again. To give this run up instead, see in "
        f"`{command_line('show', workflow)}` what it has done, undo that by hand, and run "
        f"`{command_line('delete', workflow)}`"
    )


def _print(obstacle: Obstacle, *, as_json: bool) -> None:
    if as_json:
        print_json(asdict(obstacle))
    else:
        text = f"{obstacle.workflow}: {obstacle.problem}\n{obstacle.way_on}"
        click.echo(formatting.indented(text))


async def _warn_of_older_workers(store: Store) -> None:
    """They fail no check, since it is meant to run before they stop."""
    queue = chosen_queue() or None
    if names := await find_older_workers(store, [queue]):
        said = f"no worker of this release starts yet: {describe_older_workers(names)}"
        click.echo(formatting.one_line(said), err=True)
