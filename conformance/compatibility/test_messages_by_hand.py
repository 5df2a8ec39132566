"""A worker of 0.13 reads what `durable send` sends to the key of an entity."""

import json
import subprocess
import sys

import pytest
from click.testing import CliRunner

from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import RELEASES
from durable_console._cli import main

APPLICATION = """
import asyncio, sys
from dataclasses import dataclass
import durable_flow

@dataclass
class Deposit:
    cents: int

@dataclass
class Withdraw:
    cents: int

@durable_flow.entity
async def account(run, message: int | Deposit | Withdraw, handled: list[str]) -> None:
    handled.append(repr(message))

async def main(url, once):
    async with durable_flow.open(url) as store:
        await account.send(store, 7, 1, once=once)
        await durable_flow.Worker(store).settle([account])
        print(*await account.state(store, 7))

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.mark.parametrize("release", [case_in_turn(RELEASES["95dcf1d0"], "by-hand")])
def test_an_old_worker_handles_each_message_once_and_as_its_class(release, checkout, tmp_path):
    url = f"sqlite:///{tmp_path}/bank.db"

    def deliver_and_work(once):
        command = sys.executable, "-c", APPLICATION, url, once
        environment = checkout(release).environment()
        return subprocess.check_output(command, env=environment, text=True).split()

    deliver_and_work("first")
    withdrawal = [json.dumps({"cents": 3}), "--kind", "Withdraw"]
    for words in ["2"], ["2"], withdrawal, ["1", "--once", "missed"]:
        assert (
            CliRunner().invoke(main, ["send", "account/7", *words, "--store", url]).exit_code == 0
        )
    assert deliver_and_work("missed") == ["1", "2", "2", "Withdraw(cents=3)", "1"]
