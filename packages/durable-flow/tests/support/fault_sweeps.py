"""Runs a program on both engines with a fault at each store call, and compares the ends."""

import asyncio
import logging
from contextlib import closing, suppress
from functools import partial

import pytest
from core_programs import ALWAYS, PROGRAMS
from handing_over import Fault, Trial, faulty_stores

import durable_core as core
import durable_flow.runtime as flow

# How core's engine ends where flow's ends in another way, by the program and its failures
DIFFERENCES = {
    # It records no order, and has no timeout for a step.
    "fan_out_of_helpers {}": "failed: NeedsFlow",
    "task_group {}": "failed: NeedsFlow",
    "timeout_in_a_handler {'pay': 99}": "failed: NeedsFlow",
    # It cannot tell `finally` from `except`, so the cleanup makes the first failure final.
    "finally_without_retry {'work': 1}": "failed: Away",
    # Its gather waits for the step in backoff, and meanwhile repeats the one without a record.
    "exception_beside_a_backoff {'mail': 1, 'seat': 1}": "Finished(value=['mail', 'seat'])",
}

CASES = [
    pytest.param(name, fails, id=f"{name} {fails}")
    for name, (_, failures, _, _) in PROGRAMS.items()
    for fails in failures
]


async def _answer(reader, writer):
    with suppress(Exception), closing(writer):
        while request := await reader.readuntil(b"\r\n\r\n"):
            status = b"404 No" if b"/missing" in request else b"200 OK"
            writer.write(b'HTTP/1.1 %b\r\ncontent-length: 11\r\n\r\n{"ok":true}' % status)


@pytest.fixture
async def trial(name, fails, tmp_path, caplog):
    caplog.set_level(logging.CRITICAL, "durable_core")
    async with await asyncio.start_server(_answer, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        with faulty_stores():
            yield partial(Trial, name, fails, url=url, database=tmp_path / "own.db")
        server.close_clients()


async def sweep(trial, *engines, is_crash=True):
    """Returns the outcome without a fault, and then one for a fault at each moment."""
    counting = Fault()
    outcomes = [await trial(engines, counting).run()]
    for moment in range(counting.moments):
        outcomes.append(await trial(engines, Fault(moment, is_crash=is_crash)).run())
    return outcomes


def is_among(outcome, allowed):
    """A crash may repeat a step once, but no transaction."""
    for effect in outcome.effects:
        if outcome.effects.count(effect) > (1 if effect == "reserve" else 2):
            return False
    return any((outcome.end, {*outcome.effects}) == (one.end, {*one.effects}) for one in allowed)


async def check_crashes_and_hand_overs(trial, name, fails):
    theirs = await sweep(trial, flow)
    plain, *crashed = await sweep(trial, core)
    _, *handed_over = await sweep(trial, core, flow)

    difference = DIFFERENCES.get(f"{name} {fails}")
    if difference is None:
        assert (plain.end, plain.effects) == (theirs[0].end, theirs[0].effects), (plain, theirs[0])
    else:
        assert plain.end.startswith(difference), plain
        assert plain.end != theirs[0].end, plain
    for outcome in *crashed, *handed_over:
        assert is_among(outcome, [plain, *theirs]), outcome


async def check_lost_calls(trial, name, fails):
    plain, *faulted = await sweep(trial, core, is_crash=False)
    ends = {plain.end}
    if (name, fails) == ("reservation", {"stock": ALWAYS}):  # an unanswered commit is an attempt
        ends.add("failed: ConnectionResetError None")
    for outcome in faulted:
        assert outcome.end in ends, outcome
        assert outcome.effects == plain.effects, (outcome, plain)
