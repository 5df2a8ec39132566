"""Long lists of models take short paths, which must not skip the application's code or a check."""

import asyncio
from decimal import Decimal
from enum import IntEnum
from typing import Literal

import pytest
from pydantic import BaseModel, Field, field_serializer, field_validator

import durable_flow
from durable_core import Finished
from durable_core.errors import Misconfigured, NotEncodable
from durable_flow import BlockingClient, workflow
from durable_flow.runtime import Run, Worker

MANY = 40


class Question(BaseModel):
    role: Literal["user"] = "user"
    tags: list[str] = Field(default_factory=list)


class Answer(BaseModel):
    role: Literal["assistant"] = "assistant"
    tokens: int = Field(ge=0)


class Contact(BaseModel):
    email: str

    @field_validator("email")
    @classmethod
    def in_lower_case(cls, email):
        return email.lower()


class Labels(BaseModel):
    names: list[str]

    @field_serializer("names")
    def joined(self, names):
        return ",".join(names)

    @field_validator("names", mode="before")
    @classmethod
    def split(cls, names):
        return names.split(",") if isinstance(names, str) else names


class Animal(BaseModel):
    kind: Literal["animal"] = "animal"


class Dog(Animal):
    kind: Literal["dog"] = "dog"
    breed: str


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path}/values.db"


@pytest.fixture
async def store(url):
    async with durable_flow.open(url) as opened:
        yield opened


@pytest.fixture
async def client(url, store):
    client = BlockingClient(url)
    yield client
    await asyncio.to_thread(client.close)


def echo_of(declared, name="echo"):
    @workflow(name=name)
    async def echo(run: Run, value: declared) -> declared:
        return value

    return echo


@pytest.mark.parametrize(
    ("declared", "items"),
    [
        (list[Question | Answer], [Question(), Answer(tokens=1)]),
        (list[Contact], [Contact(email="Ada@example.com")]),
        (list[Labels], [Labels(names=["a", "b"])]),
        (list[Animal | Dog], [Animal(), Dog(breed="collie")]),
    ],
    ids=["tags", "validator", "serializer", "subclass"],
)
async def test_twin_models_arrive_unchanged_on_every_path(declared, items, store, client, caplog):
    value, echo, received = items * MANY, echo_of(declared), []

    @client.job(name="take")
    async def take(given: declared) -> None:
        received.append(given)

    async def fetch() -> declared:
        return value

    @workflow
    async def parent(run: Run, given: declared) -> None:
        fetched = await run.step("fetch", fetch)
        echoed = await run.child("echo", echo, 1, value)
        received.extend([given, fetched, echoed, await run.awaiting("more", declared)])

    await take.adelay(value)
    await parent.start(store, 1, value)
    await Worker(store).settle([parent, echo, take])
    await parent.signal(store, 1, "more", value)
    await Worker(store).settle([parent])
    assert received == [value] * 5
    assert [one[-1].model_fields_set for one in received] == [value[-1].model_fields_set] * 5
    assert not caplog.messages


async def test_twin_a_list_that_passed_once_is_refused_after_a_change(store, client):
    @client.job(name="take")
    async def take(answers: list[Answer]) -> None: ...

    echo, answers = echo_of(list[Answer]), [Answer(tokens=1) for _ in range(MANY)]
    await echo.start(store, 1, answers)
    await take.adelay(answers)
    answers[-1].tokens = -1
    with pytest.raises(Misconfigured, match=r"\[39\]"):
        await echo.start(store, 2, answers)
    with pytest.raises(Misconfigured, match=r"\[39\]"):
        await take.adelay(answers)


async def test_twin_a_last_item_that_its_validator_would_change_is_refused(store):
    contacts = [Contact(email="ada@example.com") for _ in range(MANY)]
    contacts[-1].email = "ADA@example.com"
    with pytest.raises(NotEncodable, match=r"\[39\].email would come back with another value"):
        await echo_of(list[Contact]).start(store, 1, contacts)


async def test_twin_a_job_refuses_a_subclass_as_the_last_item(client):
    class Cat(Animal):
        lives: int = 9

    @client.job(name="take")
    async def take(animals: list[Animal]) -> None: ...

    with pytest.raises(Misconfigured, match=r"\[40\] as another type than Cat"):
        await take.adelay([Animal()] * MANY + [Cat()])


async def test_twin_a_child_gets_its_input_as_it_was_passed(store):
    echo = echo_of(list[Question])

    @workflow
    async def parent(run: Run) -> list[str]:
        questions = [Question(tags=["old"]) for _ in range(MANY)]
        call = asyncio.create_task(run.child("echo", echo, 1, questions))
        await asyncio.sleep(0)
        questions[-1].tags.append("new")
        return (await call)[-1].tags

    await parent.start(store, 1)
    await Worker(store).settle([parent, echo])
    assert await parent.result(store, 1) == Finished(["old"])


async def test_twin_a_second_start_reports_the_type_that_the_first_has_lost(store, caplog):
    echo = echo_of(dict[str, object], "started_twice")
    await echo.start(store, 1, {"total": Decimal("1.50")})
    assert not caplog.messages
    await echo.start(store, 1, {"total": "1.50"})
    assert "is of type Decimal, which is not declared" in caplog.text


def test_twin_an_enum_that_pydantic_cannot_read_back_is_refused_before_it_is_stored():
    class Mask(IntEnum):
        READ = 1
        TOP = 2**63

    class Rights(BaseModel):
        mask: Mask

    @workflow
    async def grant(run, rights: Rights) -> None: ...

    with pytest.raises(Misconfigured):
        grant.check_input("grant/1", Rights(mask=Mask.TOP))
