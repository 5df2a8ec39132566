"""Programs for `durable check`: a small shop, whose workflow each test writes."""

import re
from pathlib import Path
from textwrap import dedent, indent

from click.testing import CliRunner, Result

from durable_console._cli import main

PAGE = Path(__file__).parents[4] / "docs/reference/check.md"
_SHOP = """
import asyncio, os, random, sys, time, uuid
from datetime import timedelta
from durable_core import Cancelled, GiveUp, Retry, StepFailed
from durable_flow.runtime import Run
from durable_flow import workflow

DAY, ONCE = timedelta(days=1), Retry(attempts=1)
items = [f"item {number}" for number in range(40)]
upload = __file__ + ".upload"
booked, effects = [], []

class SoldOut(Exception): ...

async def quote(item) -> str: return str(item)
async def reserve() -> None: raise SoldOut
async def ship() -> None: effects.append("ship")
async def refund() -> None: effects.append("refund")
async def unlock() -> None: effects.append("unlock")
async def book(what) -> None: booked.append(str(what))
async def confirm(what) -> None: effects.append("confirm" if str(what) in booked else "mismatch")

outages = [ConnectionError]
async def pay_back() -> None:
    if outages: raise outages.pop()
    await refund()

@workflow
async def inspection(run):
    await run.sleep("inspection", DAY)

"""


def write_shop(folder: Path, body: str, head: str = "@workflow\nasync def") -> Path:
    """Writes the shop, with this body for its workflow `order`."""
    path = folder / "shop.py"
    path.write_text(f"{_SHOP}{head} order(run):\n" + indent(dedent(body), "    "), "utf-8")
    return path


def check(*arguments: object) -> Result:
    return CliRunner().invoke(main, ["check", *map(str, arguments)], catch_exceptions=False)


def codes(*paths: object) -> list[str]:
    """Returns the codes that the command reports."""
    checked = check(*paths)
    found = re.findall(r":\d+:\d+: (DUR\d+) ", checked.output)
    assert checked.exit_code == (1 if found else 0), checked.output
    return found
