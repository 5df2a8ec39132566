"""`crash_everywhere` names the answers that no wait has taken."""

import asyncio
import warnings
from datetime import timedelta
from itertools import count

import pytest

from durable_conformance.testing import Messages, crash_everywhere
from durable_core import Cancelled
from durable_flow import Inbox
from durable_flow.runtime import Run

DAY = timedelta(days=1)


async def nothing() -> None: ...


async def door(run: Run) -> str:
    codes = []
    inbox = Inbox(run, "keypad", str, lambda message: codes.append(message.value))
    try:
        await inbox.until(lambda: "1234" in codes, timeout=DAY)
    except TimeoutError:
        return "locked"
    return "open"


async def basket(run: Run) -> int:
    return len(await run.receive("after None", str, after=None, timeout=DAY))


async def approval(run: Run) -> bool:
    return await run.awaiting("approved", bool, timeout=DAY, default=False)


async def peek(run: Run) -> int:
    await run.step("first", nothing)
    return len(await run.pending("items", str, after=None))


async def rental(run: Run) -> None:
    try:
        await run.sleep("rent", DAY)
    except Cancelled:
        await run.awaiting("drained", bool)
        raise


async def escalation(run: Run) -> bool:
    return await approval(run) or await run.awaiting("overruled", bool)


async def outcome(body, answers, **options):
    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always")
        survived = await crash_everywhere(body, answers, **options)
    return survived.value, [str(one.message) for one in warned]


@pytest.mark.parametrize(
    ("body", "answers", "named"),
    [
        (door, {"keypad": Messages("1234")}, "'keypad', and found none for 'keypad 1':"),
        (basket, {"items": Messages("tea")}, "'items', and found none for 'after None':"),
        (approval, {"aproved": True}, "'aproved', and found none for 'approved':"),
        (peek, {"items": Messages("tea")}, "answers 'items':"),
    ],
)
async def test_one_warning_names_them_and_the_waits_without_one(body, answers, named):
    _, (warning,) = await outcome(body, answers)
    assert named in warning


@pytest.mark.parametrize(
    ("body", "answers", "options", "value"),
    [
        (door, {"keypad 1": Messages("1234")}, {}, "open"),
        (basket, {"after None": Messages("tea")}, {}, 1),
        (approval, {}, {}, False),
        (rental, {"drained": True}, {}, None),
        (escalation, {"approved": True, "overruled": True}, {}, True),
        (peek, {"items": Messages("tea")}, {"during_steps": True}, 0),
    ],
)
async def test_twin_an_answer_that_any_path_takes_is_used(body, answers, options, value):
    assert await outcome(body, answers, **options) == (value, [])


async def test_no_filter_makes_it_an_error(monkeypatch):
    shown = []
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        monkeypatch.setattr(warnings, "showwarning", lambda warning, *_: shown.append(warning))
        assert (await crash_everywhere(approval, {"approved": True, "account": "DE1"})).value
    assert ["'account'" in str(one) for one in shown] == [True]


@pytest.mark.slow
async def test_a_loop_that_never_ends_warns_while_it_runs():
    answers = {"answers": Messages("fine")}

    async def survey(run: Run) -> None:
        for number in count():
            if warned:
                test.cancel()
            if await run.receive(f"answer {number}", str, after=None, timeout=DAY):
                return

    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always")
        with pytest.raises(asyncio.CancelledError):
            await (test := asyncio.create_task(crash_everywhere(survey, answers)))
    assert "'answers', and found none for 'answer 0', " in str(warned[0].message)
    assert "'answer 4' and 95 more" in str(warned[0].message)
