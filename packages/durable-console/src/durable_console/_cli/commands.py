"""The commands, grouped by task for `durable --help`."""

import click

from durable_console._cli import (
    bulk,
    check,
    copying,
    limits,
    listing,
    names,
    queues,
    read,
    replay,
    runs,
    schedules,
    workers,
    write,
)
from durable_console._cli.serve import console_, worker

_BY_TASK: dict[str, list[click.Command]] = {
    "Find and inspect": [listing.list_, read.show, read.tree, read.watch, runs.runs],
    "Monitor": [read.stats, names.names, workers.workers, limits.limits, read.doctor],
    "Start and signal": [write.start, write.answer, write.send, write.wake],
    "Recover": [bulk.retry, write.supply, write.fork_, bulk.revive],
    "Cancel and delete": [bulk.cancel_, bulk.delete, bulk.sweep],
    "Queues and schedules": [queues.queues, queues.queue, schedules.schedules, schedules.schedule],
    "Run": [worker, console_],
    "Check and migrate": [check.check, replay.replay, read.schema, copying.copy_],
}
COMMANDS = [command for commands in _BY_TASK.values() for command in commands]


class GroupedByTask(click.Group):
    """A group whose help has a section for each task."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Lists the commands by task, and last those that an application has added."""
        added = [one for one in self.commands.values() if one not in COMMANDS and not one.hidden]
        width = max(map(len, self.commands))
        for task, commands in (_BY_TASK | {"Other": added}).items():
            rows = [(f"{one.name:{width}}", one.get_short_help_str(80)) for one in commands]
            if rows:
                with formatter.section(task):
                    formatter.write_dl(rows)
