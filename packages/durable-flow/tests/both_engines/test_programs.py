"""Each program ends alike on both engines, after a fault at any store call. The rest is listed."""

import asyncio
import logging
from contextlib import closing, suppress
from functools import partial

import pytest
from core_programs import ALWAYS, PROGRAMS
from handing_over import Fault, Trial, faulty_stores

import durable_core as core
import durable_flow.runtime as flow
from durable_core import keys

pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")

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

# Where only core's engine records a caught exception: before the function returns, and after a
# repetition of the step has succeeded
ONLY_IN_CORE = {
    "collecting_beside_a_wait {'check': 99}": ["again:1:check"],
    "loop_with_one_name {'ship': 1}": ["again:1:ship"],
    "gather_in_a_retry_loop {'flight': 1}": ["again:1:flight"],
    "gather_in_a_retry_loop {'hotel': 1}": ["again:1:hotel"],
    "gather_in_a_retry_loop {'flight': 1, 'hotel': 1}": ["again:1:flight", "again:1:hotel"],
    "gather_in_a_retry_loop {'flight': 2, 'hotel': 1}": [
        "again:1:flight",
        "again:2:flight",
        "again:1:hotel",
    ],
}

CASES = [
    pytest.param(name, fails, id=f"{name} {fails}")
    for name, (_, failures, _, _) in PROGRAMS.items()
    for fails in failures
]
_QUICK = "saga_with_retries", "dunning", "gather_in_a_retry_loop", "failure_beside_a_backoff"
SWEPT = [
    pytest.param(
        *case.values, id=case.id, marks=() if case.values[0] in _QUICK else pytest.mark.slow
    )
    for case in CASES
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


@pytest.mark.parametrize(("name", "fails"), SWEPT)
async def test_it_ends_as_under_flow_after_a_crash_or_a_hand_over_at_any_store_call(
    trial, name, fails
):
    theirs = await sweep(trial, flow)
    plain, *crashed = await sweep(trial, core)
    _, *handed_over = await sweep(trial, core, flow)

    difference = DIFFERENCES.get(f"{name} {fails}")
    if difference is None:
        assert (plain.end, plain.effects) == (theirs[0].end, theirs[0].effects)
    else:
        assert plain.end.startswith(difference)
        assert plain.end != theirs[0].end
    for outcome in *crashed, *handed_over:
        assert is_among(outcome, [plain, *theirs]), outcome


@pytest.mark.parametrize(("name", "fails"), SWEPT)
async def test_a_lost_request_or_reply_changes_nothing(trial, name, fails):
    plain, *faulted = await sweep(trial, core, is_crash=False)
    ends = {plain.end}
    if (name, fails) == ("reservation", {"stock": ALWAYS}):  # an unanswered commit is an attempt
        ends.add("failed: ConnectionResetError None")
    for outcome in faulted:
        assert outcome.end in ends
        assert outcome.effects == plain.effects


def comparable(records):
    """Leaves out what jitter and the engine's frames decide, and flow's note of a `finally`."""
    found = {}
    for key, value in records.items():
        if key.startswith((keys.SLEEP, keys.UNTIL, keys.CLOCK)):
            found[key] = type(value)
        elif key.startswith(keys.AGAIN) and value is not None:
            found[key] = {**value, "due": value["due"] is not None, "at": "", "cleanup": None}
        else:
            found[key] = value
    return found


@pytest.mark.parametrize(("name", "fails"), [case for case in CASES if case.id not in DIFFERENCES])
async def test_flow_writes_the_same_records_and_only_adds_markers(trial, name, fails):
    ours = comparable((await trial([core], Fault()).run()).records)
    theirs = comparable((await trial([flow], Fault()).run(client=core)).records)
    for own in ONLY_IN_CORE.get(f"{name} {fails}", ()):
        del ours[own]

    assert ours == {key: theirs.get(key, "missing") for key in ours}
    assert all(key.startswith((keys.LIFE, keys.BEGAN)) for key in theirs.keys() - ours.keys())
