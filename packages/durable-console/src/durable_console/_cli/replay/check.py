"""Compares the code with each workflow and schedule of a store, and prints what does not fit."""

import os
from collections import Counter
from collections.abc import AsyncIterator, Collection
from dataclasses import asdict
from pathlib import Path

import click

from durable_console._cli.options import Trouble, check_chosen_queue, chosen_queue, print_json
from durable_console._cli.replay.functions import Function, Functions
from durable_console._cli.replay.schedules import active_schedules, describe_unreadable_input
from durable_console._service.fleet.queues import is_queue_in_use
from durable_console._service.reading import queries
from durable_console._service.text import formatting
from durable_core import Store, keys
from durable_core.contract import Listed
from durable_core.engines.records import shell_option
from durable_core.errors import Misconfigured
from durable_flow.runtime import status
from durable_flow.runtime.history.reader import Reader

# This loads the engine, which no other command needs.
lazy from durable_flow.runtime.execution import replay_check

_MOST_NAMES = 10


class Check:
    """One run of the command. `findings` counts the holds that the source has shown."""

    def __init__(
        self,
        functions: Functions,
        ignored: Collection[str],
        removed: Collection[str],
        *,
        findings: int,
        as_json: bool,
    ) -> None:
        self._functions = functions
        self._ignored = ignored
        self._removed = removed
        self._findings = findings
        self._as_json = as_json
        self._checked = 0
        self._failed = 0
        self._failed_schedules = 0
        self._of_later_release = 0
        self._elsewhere = 0  # workflows of this code that are not in the chosen queue
        self._left_out = Counter[str]()  # workflows that the code has no function for, by name
        self._stranded = Counter[str]()  # the part of `_left_out` that has not finished
        self._scheduled = Counter[str]()  # active schedules that have no function, by name

    async def run(self, store: Store, *, prefix: str, finished: bool, limit: int | None) -> None:
        """Prints the problems and a summary. Raises unless the code may be deployed."""
        async for one in _workflows_to_check(store, prefix, finished=finished):
            name = queries.body_of(one.workflow)
            if name in self._ignored or self._functions.is_failure_handler(name):
                continue
            function = self._functions.of(one.workflow)
            if _is_elsewhere(one):
                self._elsewhere += function is not None
            elif function is None:
                self._left_out[name] += 1
                if one.state != "finished":
                    self._stranded[name] += 1
            elif self._checked == limit:
                click.echo(f"stopped at --limit {limit}: there are more", err=True)
                break
            else:
                await self._replay(store, one.workflow, function)
        if not prefix:
            await self._check_schedules(store)
        # An empty queue may be new. But under a misspelled name, each deploy would pass.
        if self._elsewhere and not await is_queue_in_use(store, chosen_queue()):
            raise Trouble(
                f"nothing was checked, because no unfinished run or worker has the queue "
                f"{chosen_queue()}, and other queues have "
                f"{formatting.count(self._elsewhere, 'run')} of this code: omit --queue to check "
                "all queues"
            )
        self._conclude()

    async def _check_schedules(self, store: Store) -> None:
        """Notes the active schedules whose runs would have no function, or no readable input."""
        async for schedule in active_schedules(store):
            if (name := queries.body_of(schedule)) in self._ignored:
                continue
            if (function := self._functions.of(f"{name}/")) is None:
                self._scheduled[name] += 1
            elif problem := await describe_unreadable_input(store, schedule, function):
                self._failed_schedules += 1
                self._print(replay_check.Replayed(keys.SCHEDULE + schedule, problems=(problem,)))

    async def _replay(self, store: Store, workflow: str, function: Function) -> None:
        try:
            replayed = await replay_check.replay(store, workflow, function, removed=self._removed)
        except LookupError:  # it was deleted meanwhile, or has recorded nothing yet
            return
        except Misconfigured as refused:
            if not Reader(await store.checkpointer.load(workflow)).is_of_later_release:
                raise
            click.echo(formatting.one_line(str(refused)), err=True)
            self._of_later_release += 1
            return
        self._checked += 1
        self._failed += not replayed.ok
        self._print(replayed)

    def _print(self, replayed: replay_check.Replayed) -> None:
        if self._as_json:
            print_json({**asdict(replayed), "ok": replayed.ok})
        elif not replayed.ok:
            click.echo(formatting.indented(str(replayed)))

    def _conclude(self) -> None:
        others = _list_counts(self._left_out)
        if others and not self._checked:
            raise Trouble(f"nothing was checked, because the code has no function for {others}")
        summary = [f"{self._checked} replayed, {self._failed} incompatible"]
        if self._failed_schedules:
            summary.append(formatting.count(self._failed_schedules, "incompatible schedule"))
        if self._findings:
            summary.append(f"{formatting.count(self._findings, 'line')} that would hold a workflow")
        if others:
            summary.append(f"no function for {others}")
        click.echo("; ".join(summary), err=self._as_json)
        if self._of_later_release:
            raise Trouble(
                f"the check is incomplete: a later release has run {self._of_later_release} more"
            )
        if self._stranded:
            ((name, _),) = self._stranded.most_common(1)
            raise Trouble(
                f"this code would not finish {_list_counts(self._stranded)}: name the module that "
                f"has the function. If other workers run it, pass {shell_option('--ignore', name)}"
            )
        if self._scheduled:
            ((name, _),) = self._scheduled.most_common(1)
            raise Trouble(
                f"this code has no function for the schedules of {_list_counts(self._scheduled)}: "
                "name its module, or pause the schedule. If other workers run it, or this deploy "
                f"deletes the schedule, pass {shell_option('--ignore', name)}"
            )
        if self._failed or self._failed_schedules or self._findings:
            raise click.exceptions.Exit(1)


def _is_elsewhere(one: Listed) -> bool:
    return bool(chosen_queue() and one.other_queue)


def _list_counts(counts: Counter[str]) -> str:
    return ", ".join(
        f"{formatting.one_line(name)} ({count})" for name, count in counts.most_common(_MOST_NAMES)
    )


async def _workflows_to_check(
    store: Store, prefix: str, *, finished: bool
) -> AsyncIterator[Listed]:
    """Yields the workflows to check, each once. Schedules are the library's own workflows."""
    if prefix and (named := await status(store, prefix)) is not None:
        await check_chosen_queue(store, prefix)
        yield named
        return
    if prefix and not await store.workflows(prefix=prefix, limit=1):
        raise Trouble(_describe_unknown(prefix))
    # List all states in one scan. A scan for each state would miss workflows that change meanwhile.
    async for one in queries.all_in(store, None, prefix):
        is_wanted = finished or one.state != "finished"
        if is_wanted and not one.workflow.startswith(keys.OWN_WORKFLOWS):
            yield one


def _describe_unknown(prefix: str) -> str:
    """Returns the error for a prefix that no id has, which may have been meant as a module."""
    file, colon, attribute = prefix.partition(":")
    path = Path(file)
    module = ".".join(path.parts).removesuffix(".py").removesuffix(".__init__")
    if path.suffix == ".py":
        example = "shop.jobs" if path.is_absolute() or ".." in path.parts else module
        return (
            f"{prefix!r} is not a module name: write {example}{colon}{attribute}, without a path "
            "or .py"
        )
    unknown = f"there is no workflow whose id begins with {prefix}"
    is_module = not path.is_absolute() and (os.path.isdir(file) or os.path.isfile(f"{file}.py"))
    return f"{unknown}: to name a module, write {module}" if is_module else unknown
