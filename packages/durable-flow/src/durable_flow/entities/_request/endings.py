"""Ends a request, and sends its report to the key's workflow. `_records.roles` has the terms."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Never, cast

from durable_core import keys
from durable_core.contract import Durable
from durable_core.engines.stores import load_at_least
from durable_core.errors import NotAsked
from durable_flow.entities._records.roles import ENDING, report_address, skipped_ending
from durable_flow.runtime._interface.clients import send_to_engine
from durable_flow.runtime.history import History


async def report_ending(
    durable: Durable[Never], request: History, ending: object, ahead: timedelta = timedelta(0)
) -> bool:
    """Sends a request's report to the key's workflow, and returns whether that still exists."""
    line, key = report_address(request)
    # Every `ENDING` record has this form.
    report = cast("Mapping[str, object]", ending)["report"]
    return await send_to_engine(durable, line, key, report, ahead)


async def has_turn(durable: Durable[Never], request: History) -> bool:
    """Returns whether a request may run: false if it was started late, as by a stalled worker.

    In that case its key was deleted since, or has gone on to other messages. But if the request was
    started before its report arrived, a failover has lost its ending. It then runs again, so that a
    finished request shows that the message was handled.

    Test: `test_a_request_whose_ending_a_failover_has_lost_still_becomes_a_receipt`.
    """
    note = cast("Mapping[str, str]", request[keys.STARTED])  # from `request_note`
    line_id, report = report_address(request)
    line = await load_at_least(durable.checkpointer, line_id, [note["turn"], report])
    turn = cast("Mapping[str, str]", line.get(note["turn"], {}))  # a `Turn`
    if turn.get("ticket") != note["ticket"]:
        return False
    if report not in line:
        return True
    reported = (await durable.checkpointer.history(line_id)).get(report)
    started = (await durable.checkpointer.history(turn["request"])).get(keys.INPUT)
    return reported is not None and started is not None and started.at <= reported.at


async def end_request(durable: Durable[Never], workflow: str, request: History) -> None:
    """Skips a request that is about to be deleted, unless it has its ending. [RUN-ENTITY-COMMIT]"""
    skipped = skipped_ending(f"somebody deleted {workflow!r}")
    with suppress(NotAsked):  # the request has finished, and so has sent its report already
        ending = await durable.arrive(workflow, ENDING, skipped, asked=True)
        await report_ending(durable, request, ending.value)
