"""An `@entity(steps=False)` is not replayed, and must do no I/O."""

import pytest

from checked_shop import check, codes

HEAD = """
import asyncio, logging, random, time, uuid, requests
from datetime import datetime
from durable_flow import BlockingClient, CurrentRequest, entity
client = BlockingClient("memory://")
@entity
async def stock(run, count: int) -> bool: return True
def fetch(): return requests.get("https://rates.example")
def rate(): return fetch().json()
"""


def account(*lines, options="steps=False", first="request"):
    head = f"@entity({options})\ndef account({first}, cents, state):\n"
    return head + "".join(f"    {line}\n" for line in lines)


DRAW = "if random.random() > 0.5: raise KeyError"
RIGHT = {
    "random": account(DRAW, "state.id = uuid.uuid4()"),
    "clock": account("if time.time() > state.until: return datetime.now()"),
    "set": account("return list({'a', 'b'})[0]"),
    "then": account("for n in range(3): request.then(stock, n, 1)"),
    "no run": account("for n in range(3): request.now('a')"),
    "log": account("logging.getLogger().info('%s', cents)", "print(cents)"),
    "unknown form": account(DRAW, options="**options", first="request: CurrentRequest"),
}
WRONG = {
    "I/O": (account("requests.get('https://rates.example')"), "DUR102", "`then`"),
    "helper": (account("state.rate = rate()"), "DUR102", "`requests.get()` (shop.py, line 8)"),
    "sleep": (account("time.sleep(1)"), "DUR102", "timer"),
    "unknown form": (
        account("fetch()", options="steps=STEPS", first="request: CurrentRequest"),
        "DUR102",
        "steps=False",
    ),
    "state": (account("state = []"), "DUR204", "not saved"),
    "ask": (account("client.ask(stock, 7, 1, once=1)"), "DUR205", "`then`"),
    "with steps": (account(DRAW, options="steps=True"), "DUR101", "replay"),
}


def written(tmp_path, program):
    path = tmp_path / "shop.py"
    path.write_text(HEAD + program, "utf-8")
    return path


@pytest.mark.parametrize("name", RIGHT)
def test_twin_the_rules_of_replay_do_not_apply(tmp_path, name):
    assert codes(written(tmp_path, RIGHT[name])) == []


@pytest.mark.parametrize("name", WRONG)
def test_a_mistake_is_reported_with_its_remedy(tmp_path, name):
    program, code, remedy = WRONG[name]
    shop = written(tmp_path, program)
    assert codes(shop) == [code]
    assert remedy in check(shop).output.partition(code)[2]


def test_it_is_counted_and_its_finding_can_be_ignored(tmp_path):
    shop = written(tmp_path, account("fetch()  # durable: ignore[DUR102]"))
    assert "checked 2 workflows and 0 helpers from 1 file: 0 findings" in check(shop).output
