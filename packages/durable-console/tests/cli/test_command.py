"""The `durable` command on a SQLite file."""

import asyncio
import json
import re
from contextlib import suppress
from datetime import timedelta
from importlib.metadata import version
from pathlib import Path
from typing import cast

import pytest
from click.testing import CliRunner, Result

import durable_core
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_console._cli import main
from durable_core import Retry, StepFailed
from durable_core.parsing import Parser
from durable_flow.runtime import Run, Worker, result, start, tell
from little_shop import HIDDEN, HOSTILE, filled


def durable(shop: str, *arguments: str, answer: str = "") -> Result:
    return CliRunner().invoke(main, arguments, answer, env={"DURABLE_URL": shop})


@pytest.mark.slow
def test_the_questions_of_a_night_shift_each_have_one_command(shop: str) -> None:
    stuck = durable(shop, "list", "--stuck").output
    assert "invoice/3" in stuck
    assert re.search(r"^waiting +contract/lena .* for signed$", stuck, re.M)
    assert (
        "mailbox customer-3@post.example does not exist"
        in durable(shop, "show", "invoice/3").output
    )
    assert "3      invoice  new  " in durable(shop, "list", "--group", "--since", "1h").output
    assert "3  failed" in durable(shop, "stats").output
    examined = durable(shop, "doctor").output
    assert "acknowledged writes survive a power cut" in examined
    assert "failover" not in examined, "no other server can take over a file"
    assert re.search(
        r"^ +note  2 workflows wait for a signal: `durable list --asking` shows which$",
        examined,
        re.M,
    )
    asking = durable(shop, "list", "--asking").output
    assert re.findall(r"^(?:waiting|sleeping) +(\S+) .* for (\w+)", asking, re.M) == [
        ("contract/lena", "signed"),
        ("refund/8841", "approved"),
    ]


def test_a_state_has_the_name_that_it_has_in_python(shop: str) -> None:
    assert re.search(
        r"^failed +invoice/3 ", durable(shop, "list", "--state", "failed").output, re.M
    )


@pytest.mark.slow
def test_a_workflow_of_another_queue_is_not_said_to_run_again(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/shop.db"

    async def broken(_: Run) -> None:
        raise durable_core.GiveUp("broken")

    async def work(queue: str, count: int) -> None:
        async with durable_core.open(url, queue=queue) as store:
            for number in range(count):
                await start(store, f"{queue}/{number}")
            await Worker(store).settle(broken)

    asyncio.run(work("gpu", 1))
    asyncio.run(work("default", 101))
    assert "broken; in the queue gpu" in durable(url, "list", "gpu").output
    for command in (["retry", "gpu/0"], ["delete", "gpu/0", "--yes"]):
        refused = durable(url, *command, "--queue", "default")
        assert refused.exit_code == 1
        assert "gpu/0 is in the queue gpu: start the command with --queue gpu" in refused.output
    assert durable(url, "retry", "--reason", "broken", "--yes", "--queue=default").exit_code == 0
    assert "101  due" in durable(url, "stats").output
    assert "retried 1 workflow" in durable(url, "retry", "gpu/0", "--queue", "gpu").output
    assert "102  due" in durable(url, "stats").output


def test_a_step_that_waits_for_its_next_attempt_runs_now(tmp_path: Path) -> None:
    url, hour, prices = f"sqlite:///{tmp_path}/shop.db", timedelta(hours=1), list[int]()

    async def price() -> int:
        return prices[0]

    async def quote(run: Run) -> int:
        return await run.step("price", price, retry=Retry(first=hour, most=hour))

    async def work() -> None:
        async with durable_core.open(url) as store:
            await start(store, "quote/1")
            await Worker(store).settle(quote)

    asyncio.run(work())
    asyncio.run(work())  # which finds that it is too early
    assert "last failure" not in durable(url, "show", "quote/1").output
    prices.append(900)
    assert "retried 1 workflow" in durable(url, "retry", "quote/1").output
    asyncio.run(work())
    assert "result  900" in durable(url, "show", "quote/1").output


def test_what_failed_for_one_reason_runs_again(shop: str) -> None:
    refused = durable(shop, "retry", "--reason", "mailbox", "--since", "1h", answer="n\n")
    assert (refused.exit_code, "Retry 3 workflows (3 failed)?" in refused.output) == (1, True)
    revived = durable(shop, "retry", "--reason", "customer-3@", "--yes")
    assert "retried 1 workflow" in revived.output
    assert "has not failed" in durable(shop, "retry", "invoice/3").output
    assert durable(shop, "retry").exit_code == 2


def test_what_failed_says_in_which_step_and_need_not_wait_for_its_next_attempt(
    tmp_path: Path,
) -> None:
    url, hour, prices = f"sqlite:///{tmp_path / 'prices.db'}", timedelta(hours=1), dict[str, int]()

    async def asked() -> int:
        raise ConnectionError("503")

    async def price() -> int:
        return prices["piano"]

    async def quote(run: Run) -> int:
        with suppress(StepFailed):
            await run.step("asked", asked, retry=Retry(attempts=1))
        return await run.step("price", price)

    async def work() -> None:
        async with durable_core.open(url) as store:
            await start(store, "quote/1")
            await Worker(store, retry=Retry(first=hour, most=hour)).settle({"quote": quote})

    asyncio.run(work())
    shown = durable(url, "show", "quote/1").output
    assert re.search(r"^asked .* failed after 1 attempt: ConnectionError: 503$", shown, re.M)
    assert re.search(r"^price .* failed$", shown, re.M)
    assert re.search(r"^failed .* in step 'price': KeyError: …$", shown, re.M)
    prices["piano"] = 900
    assert "retried 1 workflow" in durable(url, "retry", "--reason", "KeyError", "--yes").output
    asyncio.run(work())
    assert "result  900" in durable(url, "show", "quote/1").output


def test_one_can_follow_what_a_workflow_tells_and_records(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'copies.db'}"

    async def copied() -> int:
        tell("half of prices.csv")
        return 2

    async def copy(run: Run) -> int:
        return await run.step("copied", copied)

    async def work() -> None:
        async with durable_core.open(url) as store:
            await start(store, "copy/1")
            await Worker(store).settle({"copy": copy})

    asyncio.run(work())
    watched = durable(url, "watch", "copy/1")
    assert watched.exit_code == 0
    assert re.search(
        r"  copied: half of prices.csv\n.*  copied in [\d.]+ m?s  2\n", watched.output, re.S
    )


def test_who_follows_a_workflow_reads_words_and_not_the_keys_of_records(tmp_path: Path) -> None:
    url, fails = f"sqlite:///{tmp_path / 'prices.db'}", [ConnectionError("503")]

    async def asked() -> int:
        if fails:
            raise fails.pop()
        return 900

    async def quote(run: Run) -> int:
        price = await run.step("asked", asked, retry=Retry(first=timedelta(milliseconds=1)))
        return (
            price
            if await run.awaiting("agreed", bool, timeout=timedelta(milliseconds=1), default=True)
            else 0
        )

    async def work() -> None:
        async with durable_core.open(url) as store:
            await start(store, "quote/1")
            async with Worker(store).running({"quote": quote}):
                assert await result(store, "quote/1", wait=timedelta(minutes=1))

    asyncio.run(work())
    said = [line[10:] for line in durable(url, "watch", "quote/1").output.splitlines()]
    assert re.fullmatch(r"asked: attempt 1 failed in [\d.]+ m?s  ConnectionError: 503", said[1])
    assert [re.split(" in |  | 2", line)[0] for line in said] == [
        "input",
        "asked: attempt 1 failed",
        "asked",
        "agreed waits until",
        "agreed",
        "result",
    ]


def test_programs_get_json(shop: str) -> None:
    listed = [
        json.loads(line) for line in durable(shop, "list", "--json", "refund/").output.splitlines()
    ]
    assert [one["workflow"] for one in listed] == [
        "refund/0",
        "refund/1",
        "refund/2",
        "refund/8841",
    ]
    assert (
        json.loads(durable(shop, "show", "refund/0", "--json").output)["history"]["approved"][
            "value"
        ]
        is True
    )
    assert {
        json.loads(line)["verdict"]
        for line in durable(shop, "doctor", "--json").output.splitlines()
    } <= {"good", "note", "unknown"}
    assert json.loads(durable(shop, "stats", "--json").output)["counts"]["waiting"] == 1


def test_no_escape_sequence_gets_through_to_the_terminal(shop: str) -> None:
    for arguments in (
        ["list"],
        ["show", f"note/{HIDDEN}", "--values"],
        ["show", HOSTILE, "--values"],
    ):
        output = durable(shop, *arguments).output
        assert output
        assert all(letter.isprintable() or letter == "\n" for letter in output)


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["show", "invoice/33"], "there is no workflow invoice/33\n"),
        (["show", "refund/88"], "there is no workflow refund/88, but there is refund/8841\n"),
        (
            ["list", "--since", "soon"],
            "'soon' is not a time: write 14:00, 30d, 2h, yesterday or 2026-12-01\n",
        ),
        (
            ["answer", "contract/lena", "signed", "yes"],
            "'yes' is not JSON: write true, or pass --text to send it as text\n",
        ),
        (
            ["supply", "invoice/3", "sent", "true"],
            "'sent' of invoice/3 takes no result",
        ),
        (["answer", "contract/lena", "paid", "true"], "waits for"),
        (["answer", "contract/lena", "sigend", "yes"], "and it waits for 'signed'\n"),
        (["answer", "contract/lean", "signed", "yes"], "there is no workflow contract/lean\n"),
        (["answer", "invoice/1", "signed", "yes"], "does not wait for 'signed'"),
        pytest.param(
            ["delete", "contract/lena"],
            "not confirmed, and nothing was changed: pass --yes to skip the prompt\n",
            marks=pytest.mark.skipif(
                version("click").startswith("8.1."), reason="the input of its runner never ends"
            ),
        ),
        (["stats", "--store", "sqlite:///no-such.db"], "no-such.db' does not exist\n"),
        (["stats", "--store", "mysql://shop"], "no store for mysql:// is installed"),
        (
            ["fork", "invoice/1", "invoice/1b", "--before", "posted"],
            "has no record 'posted' to fork before\n",
        ),
    ],
)
def test_a_mistake_gets_a_sentence_and_no_traceback(
    shop: str, arguments: list[str], sentence: str
) -> None:
    result = durable(shop, *arguments)
    assert sentence in result.output
    assert result.exit_code in (1, 2)
    assert isinstance(result.exception, SystemExit)


def test_the_result_of_a_step_that_nobody_knows_the_end_of_is_written_down(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'cards.db'}"

    async def charged() -> str:
        raise ConnectionError("the bank hung up")

    async def order(run: Run) -> str:
        return await run.step("charge", charged, at_most_once=True)

    async def work(*, begin: bool) -> None:
        async with durable_core.open(url) as store:
            if begin:
                await start(store, "order/1")
            await Worker(store).settle({"order": order})

    asyncio.run(work(begin=True))
    assert "durable supply order/1 charge VALUE --safe" in durable(url, "show", "order/1").output
    assert durable(url, "supply", "order/1", "charge", '"receipt 7"').exit_code == 0
    asyncio.run(work(begin=False))
    assert "result  receipt 7" in durable(url, "show", "order/1").output


def test_what_is_at_work_says_for_how_long(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'held.db'}"

    async def take() -> None:
        async with durable_core.open(url) as store:
            await start(store, "order/1")
            assert await store.begin(timedelta(0), timedelta(hours=1))

    asyncio.run(take())
    assert re.search(r"^running +[\d.]+ m?s so far", durable(url, "show", "order/1").output, re.M)


def test_what_waits_for_an_answer_says_how_to_give_one(shop: str) -> None:
    assert durable(shop, "show", "contract/lena").output.endswith(
        "answer with `durable answer contract/lena signed VALUE`\n"
    )


def test_who_approves_in_a_terminal_reads_what_the_agent_asks(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'agent.db'}"

    async def asked() -> object:
        return {"kind": "approval", "tool": "refund", "arguments": {"order": 17}}

    async def agent(run: Run) -> None:
        await run.step("pay/asked", asked)
        await run.awaiting("pay", cast("Parser[object]", bool | str))

    async def work() -> None:
        async with durable_core.open(url) as store:
            await start(store, "agent/1")
            await Worker(store).settle({"agent": agent})

    asyncio.run(work())
    shown = durable(url, "show", "agent/1").output
    assert (
        'may the agent call refund with {"order": 17}\nanswer with `durable answer agent/1 '
        "pay true`, or false"
    ) in shown
    assert durable(url, "answer", "agent/1", "pay", "true").output == "answered\n"


def test_who_waits_for_several_workflows_says_how_many(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'parcels.db'}"

    async def order(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            for name in ("a", "b", "c"):
                group.create_task(run.child(name, f"parcel/{name}", returns=object))

    async def parcel(run: Run) -> None:
        await run.awaiting("weighed", float)

    async def work() -> None:
        async with durable_core.open(url) as store:
            await start(store, "order/1")
            await Worker(store).settle({"order": order, "parcel": parcel})

    asyncio.run(work())
    assert durable(url, "show", "order/1").output.startswith(
        "order/1 waiting for the end of parcel/a and 2 more\n"
    )


def test_one_answers_cancels_and_deletes(shop: str) -> None:
    assert durable(shop, "answer", "contract/lena", "signed", '"Lena"').output == "answered\n"
    assert (
        "had an answer to 'signed' already: Lena"
        in durable(shop, "answer", "contract/lena", "signed", "1").output
    )
    assert durable(shop, "cancel", "subscription/ada", answer="n\n").exit_code == 1
    assert '"cancel:"' not in durable(shop, "show", "subscription/ada", "--json").output
    assert durable(shop, "cancel", "subscription/ada", "--reason", "moved", "--yes").exit_code == 0
    assert durable(shop, "delete", "invoice/2", answer="y\n").output.endswith("deleted 4 records\n")
    assert "deleted 0 workflows" in durable(shop, "sweep", "--older", "30d", "--yes").output


def test_the_store_may_be_named_before_the_command_as_well(shop: str) -> None:
    assert "finished" in durable("sqlite:///no/such.db", "--store", shop, "stats").output


def test_the_schema_can_be_printed(shop: str) -> None:
    assert "CREATE TABLE workflow_checkpoint" in durable(shop, "schema", "sqlite").output
    assert "has no schema" in durable(shop, "schema", "redis").output


def test_a_redis_that_keeps_nothing_or_throws_away_is_told_with_what_to_set() -> None:
    with or_say_so(servers.redis(appendonly=False)) as forgetful:
        said = durable(forgetful.url, "doctor")
        assert (said.exit_code, said.output.count("may be lost in ")) == (1, 3)
        assert (
            "bad  acknowledged writes may be lost in a power cut: set appendonly to yes"
            in said.output
        )
        assert "first with CONFIG SET" in said.output
    with or_say_so(servers.redis(maxmemory="50mb", maxmemory_policy="allkeys-lru")) as evicting:
        said = durable(evicting.url, "doctor")
        assert (said.exit_code, "set it to noeviction" in said.output) == (1, True)


@pytest.mark.slow
@pytest.mark.parametrize("server", ["postgres_database", "own_redis"])
def test_the_other_stores_answer_the_same(server: str, request: pytest.FixtureRequest) -> None:
    given = request.getfixturevalue(server)
    url = filled(given if isinstance(given, str) else given.url)
    assert re.search(
        r"^waiting +contract/lena .* for signed$", durable(url, "list", "--stuck").output, re.M
    )
    assert (
        "mailbox customer-3@post.example does not exist" in durable(url, "show", "invoice/3").output
    )
    assert "3  failed" in durable(url, "stats").output
    assert "opened" in durable(url, "doctor").output
    assert "retried 3 workflows" in durable(url, "retry", "--reason", "mailbox", "--yes").output
    assert durable(url, "answer", "contract/lena", "signed", "true").output == "answered\n"
    assert durable(url, "cancel", "subscription/ada", "--yes").exit_code == 0


def test_the_console_refuses_a_port_out_of_range(shop: str) -> None:
    result = durable(shop, "console", "--port", "99999")
    assert (result.exit_code, "Invalid value for '--port'" in result.output) == (2, True)
