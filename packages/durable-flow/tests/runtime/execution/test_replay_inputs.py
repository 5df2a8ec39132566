"""`replay` reads the input of a run that has not begun, and the arguments of a waiting job."""

from dataclasses import dataclass
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_flow import Limit, Run, workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import cancel, start
from durable_flow.runtime.execution.replay_check import replay

ID = "mail/1"
DAY = timedelta(days=1)


@dataclass
class User:
    name: str


@dataclass
class CheckedUser:
    """A plain job builds such an argument only inside its step."""

    name: str

    def __post_init__(self) -> None: ...


def same(user: str) -> None: ...
def with_default(user: str, language: str = "en") -> None: ...
def with_required(user: str, language: str) -> None: ...
def renamed(customer: str) -> None: ...
def with_class(user: User) -> None: ...
def with_checked(user: CheckedUser) -> None: ...
async def async_with_required(user: str, language: str) -> None: ...


def job_of(function):
    """The client opens its store only for a call of `delay`."""
    return BlockingClient("memory://").job(name="mail")(function)


async def waiting(value):
    bench = Workbench()
    await start(bench.store, ID, value, delay=DAY)
    return bench


@pytest.mark.parametrize(
    ("function", "fits"),
    [
        *((same, True), (with_default, True), (with_required, False), (renamed, False)),
        *((with_class, False), (with_checked, False), (async_with_required, False)),
    ],
)
async def test_the_arguments_of_a_waiting_job_have_to_fit(function, fits):
    """RUN-REPLAY-INPUT"""
    mail = job_of(function)
    bench = await waiting({"user": "ada"})
    assert (await replay(bench.store, ID, mail)).ok is fits
    await bench.settle({"mail": mail.workflow}, after=DAY)
    assert ((await bench.store.workflows())[0].state == "finished") is fits


async def test_twin_the_arguments_of_a_job_that_will_not_run_do_not_matter():
    """RUN-REPLAY-INPUT"""
    bench = await waiting({"user": "ada"})
    await cancel(bench.store, ID)
    assert await replay(bench.store, ID, job_of(with_class))


@pytest.mark.parametrize("version", [1, 2])
async def test_the_input_of_a_run_under_a_limit_has_to_fit(version):
    """RUN-REPLAY-INPUT"""

    @workflow(name="mail", limit=Limit("mails", at_once=1), version=version)
    async def mail(run: Run, user: User) -> None: ...

    assert not await replay((await waiting("ada")).store, ID, mail)
    assert await replay((await waiting({"name": "ada"})).store, ID, mail)


async def test_an_exception_in_a_run_that_has_not_begun_is_reported():
    """RUN-REPLAY-INPUT"""

    async def mail(run):
        return (await run.input(dict))["language"]

    bench = await waiting({"user": "ada"})
    assert "it raises KeyError" in str(await replay(bench.store, ID, mail))
