"""The options of `durable replay`, and the order of its checks."""

from collections.abc import Collection, Sequence
from dataclasses import asdict
from functools import partial

import click

from durable_console._cli.check import describe_finding, from_here
from durable_console._cli.options import ProjectStore, print_json, refuse_queue, takes_store, use
from durable_console._cli.replay.check import Check
from durable_console._cli.replay.functions import Functions, load_functions
from durable_console._service.text.formatting import one_line

# No other command needs these, which load the rules of `durable check` and the engine.
lazy from durable_console._cli.replay.certain_holds import find_holds
lazy from durable_flow.worker._frameworks import load_framework


@click.command()
@click.argument("targets", metavar="MODULE[:ATTRIBUTE]...", nargs=-1)
@click.option("--prefix", default="", help="Check only this id, or those that begin with it.")
@click.option(
    "--ignore",
    "ignored",
    metavar="NAME",
    multiple=True,
    help="Leave out the workflows of this name, such as another application's. Repeatable.",
)
@click.option(
    "--removed",
    metavar="CALL",
    multiple=True,
    help="Accept that the code leaves out this call, such as 'log' or 'page *'. Repeatable.",
)
@click.option(
    "--finished", is_flag=True, help="Also check finished workflows, and compare their results."
)
@click.option("--limit", type=click.IntRange(1), help="Check at most this many workflows.")
@click.option(
    "--json", "as_json", is_flag=True, help="Print one JSON object per workflow or finding."
)
@takes_store
def replay(
    targets: Sequence[str],
    prefix: str,
    ignored: Collection[str],
    removed: Collection[str],
    finished: bool,
    limit: int | None,
    as_json: bool,
    url: str | None,
    queue: str | None,
    options: Sequence[str],
) -> None:
    """Check new code against workflows in flight; no step runs.

    Name the same modules or workflows as for `durable worker`. With DJANGO_SETTINGS_MODULE, the
    defaults are the workflows and the store of `manage.py durable_worker`.

    The exit status is 1 if the code does not fit a history: a worker would hold the workflow, the
    code leaves out a call that has run or begun, or an entity's class lacks a stored field. It is
    also 1 if the code has no function for an unfinished workflow or an active schedule, or cannot
    read its input, and if `durable check` finds DUR308 or DUR309 in the code.

    `durable replay shop.workflows shop.jobs`
    """
    if finished:
        refuse_queue("a finished workflow belongs to no queue")
    # The last argument is an id or a prefix, because no module name has a slash.
    if len(targets) > 1 and "/" in targets[-1] and not prefix:
        *targets, prefix = targets
    # Import before the event loop runs, as a worker does: a module may use Django's ORM or
    # `asyncio.run` on import.
    functions = load_functions(targets, serves_all=bool(prefix))
    findings = _report_holds(functions, ignored, as_json=as_json)
    check = Check(functions, ignored, removed, findings=findings, as_json=as_json)
    run = partial(check.run, prefix=prefix, finished=finished, limit=limit)
    use(url, queue, options, run, _find_project_store)


def _find_project_store() -> ProjectStore | None:
    framework = load_framework()
    if framework is None:
        return None
    return ProjectStore(framework.store_url(), framework.store_options())


def _report_holds(functions: Functions, ignored: Collection[str], *, as_json: bool) -> int:
    """Prints the lines at which a worker would hold a workflow, and returns their number."""
    report = find_holds(functions, ignored)
    for path, reason in sorted(report.errors.items()):
        click.echo(one_line(f"durable: cannot check {from_here(path)}: {reason}"), err=True)
    for finding in report.findings:
        described = describe_finding(finding)
        if as_json:
            verdict = {"workflow": None, "problems": [described], "ok": False}
            print_json({**verdict, **asdict(finding), "path": from_here(finding.path)})
        else:
            click.echo(described)
    return len(report.findings)
