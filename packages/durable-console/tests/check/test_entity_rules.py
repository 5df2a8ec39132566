"""The rules know `@entity`: its function, its policy and its state."""

import re
import runpy
from datetime import timedelta
from textwrap import indent

import pytest

from checked_shop import PAGE, check, codes
from durable_conformance.testing import ManualClock, MemoryDurable, skip_time

HEAD = """
import random
from dataclasses import dataclass, replace
from durable_flow import Retry, Run, StepFailed, entity
@dataclass
class Account:
    balance: int = 0
async def price() -> int: raise KeyError
"""
(EXAMPLE,) = re.findall(r"### DUR204\n.*?```diff\n(.*?)```", PAGE.read_text("utf-8"), re.S)
GUARDED = 'try: await run.step("price", price)\nexcept {}: pass'


def account(body, decorator="entity", parameters="run, cents, state"):
    return f"@{decorator}\nasync def account({parameters}):\n{indent(body, '    ')}\n"


def example(is_right):
    dropped = "-" if is_right else "+"
    return "\n".join(line[1:] for line in EXAMPLE.splitlines() if line[:1] != dropped)


WRONG = {
    "example": (example(is_right=False), "DUR204", "in place"),
    "another name": (account("kept = {}", parameters="run, cents, kept"), "DUR204", "`kept`"),
    "def": (account("state = []").replace("async ", ""), "DUR204", "not saved"),
    "with options": (account("state = []", "entity(name='a')"), "DUR204", "not saved"),
    "annotated": (account("state: list = []"), "DUR204", "not saved"),
    "unpacked": (account("first, *state = state"), "DUR204", "not saved"),
    "loop": (account("for state in cents: pass"), "DUR204", "not saved"),
    "with": (account("with cents as state: pass"), "DUR204", "not saved"),
    "walrus": (account("[state := one for one in cents]"), "DUR204", "not saved"),
    "pattern": (account("match cents:\n case [state]: pass"), "DUR204", "not saved"),
    "nonlocal": (account("def reset():\n nonlocal state\n state = []"), "DUR204", "not saved"),
    "randomness": (account("if random.random() > 0.5: await run.now('a')"), "DUR101", "random"),
    "forever": (account(GUARDED.format("KeyError")), "DUR303", "forever"),
    "own policy": (account(GUARDED.format("KeyError"), "entity(retry=Retry())"), "DUR303", "then"),
    "other option": (account(GUARDED.format("KeyError"), "entity(name='a')"), "DUR303", "forever"),
}
RIGHT = {
    "example": example(is_right=True),
    "in place": account("state += [1]\nstate |= {}\nstate[:] = []\nstate.sort()\nstate: list"),
    "comprehension": account("return [state for state in cents]"),
    "local of a helper": account("def new():\n state = []\n return state"),
    "message": account("cents = abs(cents)"),
    "no state": account("state = []", parameters="run, cents"),
    "no entity": "async def helper(run: Run, cents, state):\n state = await run.now('a')",
    "own policy": account(GUARDED.format("StepFailed"), "entity(retry=Retry())"),
    "unknown options": account(GUARDED.format("KeyError"), "entity(**options)"),
}


def written(tmp_path, program):
    path = tmp_path / "shop.py"
    path.write_text(HEAD + program, "utf-8")
    return path


@pytest.mark.parametrize("name", WRONG)
def test_a_mistake_is_reported_with_its_remedy(tmp_path, name):
    program, code, remedy = WRONG[name]
    shop = written(tmp_path, program)
    assert codes(shop) == [code]
    assert remedy in check(shop).output.partition(code)[2]


@pytest.mark.parametrize("name", RIGHT)
def test_twin_a_right_entity_is_not_reported(tmp_path, name):
    assert codes(written(tmp_path, RIGHT[name])) == []


@pytest.mark.parametrize(("is_right", "balance"), [(False, 0), (True, 500)])
async def test_only_the_mistake_loses_a_deposit_on_a_worker(tmp_path, is_right, balance):
    declared = runpy.run_path(str(written(tmp_path, example(is_right))))["account"]
    store = MemoryDurable(clock=ManualClock())
    await declared.send(store, 1, 500, once="deposit")
    await skip_time(store, [declared], until=timedelta(minutes=1))
    assert (await declared.state(store, 1)).balance == balance
