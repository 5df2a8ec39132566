"""Checks the stored inputs that a dry pass would not read, or that no run has yet.

Clauses: [RUN-REPLAY-INPUT]
"""

from collections.abc import Awaitable, Callable
from datetime import timedelta

from durable_core import keys
from durable_core.contract import Durable, Written
from durable_core.engines.failures import leaves
from durable_core.errors import Misconfigured, NotParsed
from durable_flow.runtime._functions.versions import (
    VersionMissing,
    as_first_version,
    choose_version,
    read_input,
    version_of,
)
from durable_flow.runtime.execution._replay.dry_pass import DryPass
from durable_flow.runtime.execution._replay.stored import Stored
from durable_flow.runtime.history._versions import Beginning
from durable_flow.runtime.run import Run

_TIMEOUT = timedelta(minutes=1)


async def find_input_error(function: object, stored: Stored) -> Exception | None:
    """Returns the error with which a worker would refuse the input of a workflow, if any.

    A dry pass may stop before that: at a limit, or at the step in which a job builds its arguments.
    """
    if keys.CANCEL in stored.records or stored.outcome is not None:
        return None
    declared = getattr(function, "workflow", function)  # a job stands for its workflow
    check_calls: Callable[[str, object], Awaitable[None]] | None
    check_calls = getattr(declared, "_check_stored_calls", None)
    try:
        if check_calls is None:
            read_input(declared, stored.workflow, stored.records)
        else:
            await check_calls(stored.workflow, stored.records)
    except (NotParsed, Misconfigured) as refused:
        return refused
    return None


async def why_unreadable[E](
    store: Durable[E], workflow: str, function: Callable[[Run[E]], Awaitable[object]], value: object
) -> str | None:
    """Returns why no version of a function could read an input that a run will be started with."""
    written = Written(store.checkpointer.roundtrip(value), await store.scheduler.now())
    stored = Stored(workflow, {keys.INPUT: written})
    if version_of(function) != 1:
        try:
            function = choose_version(function, workflow, stored.records, Beginning(None))
        except VersionMissing as missing:
            return missing.problem
    if (error := await find_input_error(function, stored)) is None:
        # A function without `@workflow` shows its type only by calling `run.input`.
        dry = DryPass(None, store.checkpointer, stored)
        await dry.execute(as_first_version(function), _TIMEOUT)
        error = dry.error
    for leaf in () if error is None else leaves(error):
        if isinstance(leaf, NotParsed) and leaf.key == keys.INPUT:
            return f"this code cannot read its input: {leaf.reason}"
    return None
