"""A setting is understood or refused, as environment variables and templates leave it."""

from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

import durable_core
from durable_conformance.memory import MemoryDurable
from durable_console._cli import main as cli
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, workflow
from durable_flow.runtime import Run, Worker, start, status
from durable_flow.runtime.run.caching import WorkflowCache

SQLITE = "sqlite:///shop.db"
POSTGRES = "postgresql:///shop?host=/nowhere"
REDIS = "unix:///nowhere/redis.sock"

UNFINISHED = (
    *("${NAME}", "shop-$STAGE", "$(NAME)", "%NAME%", "{{ name }}", "None", "<no value>"),
    *('"shop"', "'shop'", " shop", "shop\r"),
)


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


async def refusal(url: str, **options: object) -> str:
    with pytest.raises(Misconfigured) as refused:
        async with durable_core.open(url, **options):
            pass
    return str(refused.value)


@pytest.mark.parametrize(
    ("url", "option"),
    [
        *((SQLITE, one) for one in ("create", "foreign_keys")),
        *((POSTGRES, one) for one in ("create", "single_node")),
        *((REDIS, one) for one in ("stream", "flushed", "evictions")),
    ],
)
async def test_a_switch_takes_no_text(url: str, option: str) -> None:
    for value in "false", "0", "", None:
        message = await refusal(url, **{option: value})
        assert message.startswith(f"{option} must be True or False, not {value!r}")
        assert f"pass {bool(value)} to change nothing" in message


@pytest.mark.parametrize(
    ("url", "option"), [(POSTGRES, "connections"), (REDIS, "replicas"), (REDIS, "partitions")]
)
async def test_a_count_is_a_whole_number(url: str, option: str) -> None:
    for value in "2", True, 1.5, -1, float("nan"):
        message = await refusal(url, **{option: value})
        assert message.startswith(f"{option} must be")
        assert message.endswith(repr(value))


@pytest.mark.parametrize(
    ("url", "option"),
    [(SQLITE, "queue"), (POSTGRES, "queue"), (POSTGRES, "schema"), (REDIS, "queue")],
)
async def test_a_name_that_a_template_has_left_unfinished_is_refused(url: str, option: str) -> None:
    for name in UNFINISHED:
        assert (await refusal(url, **{option: name})).startswith(f"{option} is {name!r}, which")


async def test_so_is_a_namespace_and_a_path() -> None:
    assert "namespace is '$STAGE'" in await refusal(REDIS, namespace="$STAGE")
    assert "not expanded" in await refusal("sqlite:///${STAGE}.db")


async def test_a_schema_is_neither_empty_nor_cut() -> None:
    assert "schema is ''" in await refusal(POSTGRES, schema="")
    assert f"or '{'s' * 63}' if" in await refusal(POSTGRES, schema="s" * 64)


async def test_a_text_does_not_replace_a_run() -> None:
    @workflow
    async def deploy(_run: Run) -> None: ...

    options: dict[str, Any] = {"replace": "false"}
    with pytest.raises(Misconfigured, match="replace must be True or False"):
        await deploy.start_next(MemoryDurable(), "shop", **options)


async def test_workflows_under_an_odd_name_can_be_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "odd-names" in await refusal(SQLITE, queue="${QUEUE}")
    monkeypatch.setenv("DURABLE_ACCEPT", "odd-names")
    async with durable_core.open(SQLITE, queue="${QUEUE}") as store:
        assert (await start(store, "order/1")).first


@pytest.mark.parametrize("name", ["bulk mail", "shop:[eu]", "100%", "us$", "none", "caf%C3%A9"])
async def test_twin_other_names_are_taken(name: str) -> None:
    async with durable_core.open("sqlite:///caf%C3%A9.db", queue=name, create=1) as store:
        assert (await start(store, "order/1")).first


async def test_an_option_that_the_store_lacks_is_refused_with_those_that_it_has() -> None:
    message = await refusal(SQLITE, retension=timedelta(days=1))
    assert "has no option 'retension'" in message
    assert " retention, " in message


async def test_a_text_is_no_codec_and_is_not_shown() -> None:
    message = await refusal(SQLITE, codec="secret key")
    assert message.startswith("codec is a str")
    assert "secret" not in message


async def test_the_url_and_the_option_may_not_contradict_each_other() -> None:
    assert "keep one" in await refusal(f"{POSTGRES}&single_node=false", single_node=True)


@pytest.mark.parametrize(
    ("make", "option", "value"),
    [
        (Worker, "limit", "10"),
        (Worker, "limit", 2.5),
        (Worker, "retry", 3),
        (Worker, "observer", "shop.observe"),
        (Worker, "name", None),
        (Worker, "crashes", True),
        (Worker, "log_messages", "false"),
        (Worker, "give_up_on", "ValueError"),
        (Worker, "queues", ["mail", " reports"]),
        (lambda _, **options: WorkflowCache(**options), "max_bytes", "500MB"),
        (lambda _, **options: WorkflowCache(**options), "defer_cleanup", "no"),
    ],
)
def test_a_worker_checks_its_options(
    make: Callable[..., object], option: str, value: object
) -> None:
    with pytest.raises((Misconfigured, TypeError), match=f"{option} (must|has|is)"):
        make(MemoryDurable(), **{option: value})


async def test_one_class_to_give_up_on_and_a_whole_float_are_understood() -> None:
    async def order(_run: Run) -> None:
        raise KeyError

    store = MemoryDurable()
    options: dict[str, Any] = {"give_up_on": KeyError, "limit": 1e1}
    await start(store, "order/1")
    await Worker(store, **options).settle({"order": order})
    listed = await status(store, "order/1")
    assert listed is not None
    assert listed.state == "failed"


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["--store", "", "list"], "it is empty"),
        (["--app", "", "list"], "it is empty"),
        (["list", "--app", ""], "it is empty"),
        (["doctor", ""], "it is empty"),
        (["list", "--option", "lease=9s", "--option", "lease=8s"], "two values for 'lease'"),
    ],
)
def test_the_cli_ignores_no_flag(words: list[str], message: str) -> None:
    with BlockingClient(SQLITE) as client:
        client.start("order/1")
    runner = CliRunner(env={"DURABLE_URL": SQLITE, "DURABLE_APP": ""})
    assert "order/1" in runner.invoke(cli, ["list"]).output
    refused = runner.invoke(cli, words)
    assert refused.exit_code
    assert message in refused.output


@pytest.mark.slow
@pytest.mark.parametrize(("value", "is_on"), [("1", True), ("0", False), ("false", False)])
def test_the_variable_for_tracebacks_can_be_off(value: str, is_on: bool) -> None:
    result = CliRunner(env={"DURABLE_DEBUG": value}).invoke(cli, ["list", "--store", REDIS])
    assert ("DURABLE_DEBUG=1 shows the traceback" in result.output) is not is_on
