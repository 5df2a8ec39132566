"""Sets, bytes, paths, and int or UUID keys, at each entry point that has an annotation."""

import os
import pickle
import subprocess
import sys
from collections import Counter
from collections.abc import Mapping, Set
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path, PureWindowsPath
from typing import Generic, NamedTuple, NewType, NotRequired, TypedDict, TypeVar
from unittest import mock
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pytest
from combining import in_turn
from hiding_codecs import Reversing
from pydantic import BaseModel

import durable_core
import durable_flow.runtime
from durable_conformance.testing import MemoryDurable, Messages, crash_everywhere
from durable_core import Finished
from durable_core.codec import JsonCodec
from durable_core.errors import Misconfigured, NotAsked, NotEncodable, NotParsed
from durable_core.parsing import as_declared, check_parser, parsed
from durable_flow import workflow
from durable_flow.inputs import parse_answer
from durable_flow.runtime import Again, Run, Worker
from durable_flow.runtime._values.wait_types import type_stored

T = TypeVar("T")
UserId = NewType("UserId", int)
ID = UUID(int=7)
NOON = datetime(2030, 1, 2, 12, tzinfo=ZoneInfo("Europe/Berlin"))


@dataclass(frozen=True)
class Scan:
    file: Path
    tags: frozenset[str]
    thumbnail: bytes | None = None


@dataclass
class Source:
    file: str | Path
    other: Path | str


@dataclass
class Box(Generic[T]):
    content: T


class Page(NamedTuple):
    number: int
    image: bytes


class Folder(TypedDict):
    sizes: dict[int, Decimal]
    inner: NotRequired[list["Folder"]]


class Model(BaseModel):
    file: Path
    pages: dict[int, set[UUID]]
    text: bytes


class Struct(msgspec.Struct):
    file: Path
    image: bytes


SCAN = Scan(Path("/scans/ä.pdf"), frozenset("abc"), b"\xff\x00")
CASES = [
    (Path, Path("a/b.pdf")),
    (PureWindowsPath, PureWindowsPath("C:/a")),
    (bytes, bytes(range(256))),
    (bytes, b""),
    (set[int], {1024, 9, -1}),
    (set[str], set()),
    (Set[UUID], {ID}),
    (set[datetime], {NOON}),
    (frozenset[frozenset[str]], frozenset({frozenset("ab"), frozenset("c")})),
    (set[tuple[int, Path]], {(1, Path("a")), (2, Path("b"))}),
    (dict[int, str], {2: "b", -1: "a"}),
    (dict[UserId, Decimal], {1: Decimal("1.10")}),
    (Mapping[UUID, set[bytes]], {ID: {b"a", b"b"}}),
    (dict[str, dict[int, list[Path | None]]], {"a": {1: [Path("a"), None]}}),
    (list[str | bytes], ["aGk=", b"hi"]),
    (str | Path, Path("a")),
    (Path | str | None, "a"),
    (dict[str, list[Path | str]], {"a": ["a", Path("a")]}),
    (Source, Source(Path("a"), "a")),
    (set[int] | None, {1}),
    (Scan, SCAN),
    (set[Scan], {SCAN}),
    (Box[set[int]], Box({1, 2})),
    (list[Page], [Page(1, b"a")]),
    (Folder, {"sizes": {1: Decimal(1)}, "inner": [{"sizes": {2: Decimal(2)}}]}),
    (Model, Model(file=Path("a"), pages={1: {ID}}, text=b"a")),
    (Struct, Struct(Path("a"), b"\xff")),
]
each_case = pytest.mark.parametrize(("kind", "value"), CASES, ids=range(len(CASES)))


def identity_of(kind):
    def identity(value: kind) -> kind:
        return value

    return identity


def echo_of(kind):
    @workflow
    async def echo(run: Run, value: kind) -> kind:
        return value

    return echo


class Pickle:
    def encode(self, value):
        return pickle.dumps(value)

    def decode(self, encoded):
        return pickle.loads(encoded)


@in_turn(each_case, pytest.mark.parametrize("codec", [None, Reversing()], ids=["json", "wrapped"]))
async def test_input_step_child_again_and_result_keep_the_value(kind, value, codec, caplog):
    """RUN-VALUE-DECLARED: each of them, on the first pass and on a replay."""
    echo, seen = echo_of(kind), []

    @workflow
    async def main(run: Run, given: kind) -> kind | Again[kind]:
        stepped = await run.step("step", identity_of(kind), given)
        (each,) = await run.each("each", identity_of(kind), [stepped])
        (many,) = await run.children("children", echo, [each])
        child = await run.child("child", echo, len(seen), many)
        seen.append(child)
        return Again(child) if len(seen) == 1 else child

    store = MemoryDurable(codec=codec)
    assert (await main.start(store, 1, value)).first
    await Worker(store).settle([main, echo])
    assert seen == [value, value]
    assert await main.result(store, 1) == Finished(value)
    assert not [one for one in caplog.records if one.levelname == "WARNING"]


@pytest.mark.parametrize(("kind", "value"), [one for one in CASES if one[0] != Box[set[int]]])
async def test_signals_messages_and_replies_keep_the_value(kind, value, caplog):
    """RUN-VALUE-DECLARED: their senders have no annotation."""
    seen = []

    @workflow
    async def main(run: Run, given: kind) -> None:
        early = await run.awaiting("early", kind)
        late = await run.awaiting("late", kind)
        (sent,) = await run.receive("sent", kind, after=None, limit=1)
        (asked,) = await run.receive("asked", kind, after=sent.key)
        await run.reply(asked, asked.value)
        seen[:] = given, early, late, sent.value

    store = MemoryDurable()
    await main.send(store, 1, value, start=value)
    await main.signal(store, 1, "early", value)
    await Worker(store).settle(main)
    await main.answer(store, 1, "late", value)
    async with Worker(store).running(main):
        assert await main.ask(store, 1, value, returns=kind) == value
    assert seen == [value] * 4
    assert not [one for one in caplog.records if one.levelname == "WARNING"]


@each_case
def test_a_job_keeps_its_argument_and_its_result(either, kind, value):
    job = either.declare(identity_of(kind))
    handle = job.delay(value)
    either.settle(job)
    assert handle.result() == Finished(value)


def test_a_job_takes_them_as_variadic_arguments(either):
    @either.declare
    def count(*files: Path, **pages: set[int]) -> str:
        return repr((files, pages))

    handle = count.delay(Path("a"), odd={1})
    either.settle(count)
    assert handle.result() == Finished(repr(((Path("a"),), {"odd": {1}})))
    with pytest.raises(Misconfigured, match="another type"):
        either.declare(identity_of(set)).delay({Decimal(1)})


async def test_a_function_without_the_decorator_may_declare_its_result():
    async def collect(run: Run) -> set[Path] | Again[dict[int, bytes]]:
        given = await run.input(dict[int, bytes])
        return {Path(str(given[1]))} if given else Again({1: b"a"})

    store = MemoryDurable()
    await durable_flow.runtime.start(store, "collect/1", {})
    await Worker(store).settle({"collect": collect})
    assert await durable_flow.runtime.result(store, "collect/1", set[Path]) == Finished(
        {Path("b'a'")}
    )


async def test_a_crash_test_takes_such_values():
    async def main(run: Run) -> dict[int, bytes]:
        numbers = await run.input(set[int])
        pages = await run.awaiting("pages", dict[int, bytes])
        (more,) = await run.receive("more", bytes, after=None)
        last = await run.awaiting("last", bytes, timeout=timedelta(days=1), default=b"z")
        return pages | {max(numbers): more.value + last}

    answers = {"pages": {1: b"a"}, "more": Messages(b"b")}
    assert (await crash_everywhere(main, answers, value={2})).value == {1: b"a", 2: b"bz"}


async def test_a_checkpoint_keeps_the_value():
    async def copy() -> dict[int, set[Path]]:
        await durable_flow.runtime.checkpoint({1: {Path("a")}})
        return durable_flow.runtime.last_checkpoint(dict[int, set[Path]])

    async def main(run: Run) -> dict[int, set[Path]]:
        return await run.step("copy", copy)

    assert (await crash_everywhere(main)).value == {1: {Path("a")}}


async def test_a_mock_without_a_spec_may_return_such_a_value():
    fake = mock.AsyncMock(return_value={1: {b"a"}})

    async def main(run: Run) -> bool:
        return await run.step("read", fake) == {1: {b"a"}}

    assert (await crash_everywhere(main)).value


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (object, {1}),
        (dict, {1: "a"}),
        (dict[str, object], {"a": b"a"}),
        (str, b"a"),
        (str, Path("a")),
        (list[int], {1}),
        (dict[int, object], {1: {2}}),
        (dict[int, str], {1: "a", "1": "b"}),
        (dict[int, str], {True: "a"}),
        (dict[int, str], {ID: "a"}),
        (Box, Box(b"a")),
    ],
)
async def test_without_the_annotation_it_is_refused(kind, value):
    """RUN-VALUE-DECLARED: nothing is written."""
    store = MemoryDurable()
    with pytest.raises(NotEncodable, match=r"declare|keys must be str"):
        await echo_of(kind).start(store, 1, value)
    assert await store.checkpointer.load("echo/1") == {}

    async def main(run: Run) -> None:
        await run.step("step", identity_of(kind), value)

    with pytest.raises(NotEncodable):
        await crash_everywhere(main)


async def test_a_receiver_without_the_annotation_is_not_silent(caplog):
    """RUN-VALUE-DECLARED: it warns, or raises where each lookup would miss."""

    async def main(run: Run) -> object:
        return await run.awaiting("undeclared", dict)

    assert (await crash_everywhere(main, {"undeclared": {"a": {2, 1}}})).value == {"a": [1, 2]}
    assert "the value['a'] was sent as set" in caplog.text
    with pytest.raises(NotParsed, match=r"the value\['a'\] was sent with int or UUID keys"):
        await crash_everywhere(main, {"undeclared": {"a": {1: 2}}})


@pytest.mark.parametrize(
    ("kind", "answer", "problem"),
    [
        (dict, {1: 2}, "int or UUID keys"),
        (dict[int, object], {"a": 2}, "a whole number as each key"),
        (dict[UUID, int], {1: 2}, "a UUID as each key"),
        (bytes, {"base64": "no!"}, "base64 text"),
        (bytes, "aGk=", "dict"),
        (str, b"hi", "str"),
        (set[int], {"a"}, "a whole number"),
    ],
)
async def test_a_wait_refuses_an_answer_that_it_could_not_read(kind, answer, problem):
    @workflow
    async def main(run: Run) -> None:
        await run.awaiting("value", kind)

    store = MemoryDurable()
    await main.start(store, 1)
    await Worker(store).settle(main)
    with pytest.raises(NotAsked, match=problem):
        await main.answer(store, 1, "value", answer)


async def test_a_codec_that_holds_such_a_value_still_gets_it_as_it_is():
    @workflow
    async def main(run: Run, given: object) -> object:
        return given, await run.awaiting("value", object)

    store = MemoryDurable(codec=Pickle())
    await main.start(store, 1, {1: b"a"})
    await main.signal(store, 1, "value", {Path("a")})
    await Worker(store).settle(main)
    assert await main.result(store, 1) == Finished(({1: b"a"}, {Path("a")}))


@pytest.mark.parametrize(
    "kind", [Path | UUID, list[int] | set[int], dict[int, str] | dict[str, str]]
)
def test_a_union_whose_members_look_alike_is_refused(kind):
    with pytest.raises(Misconfigured, match="look the same"):
        check_parser(kind)


@pytest.mark.parametrize(
    ("kind", "stored"),
    [
        (dict[int, int], {"01": 1}),
        (dict[int, int], {"1_0": 1}),
        (dict[UUID, int], {str(ID): 1, ID.hex: 2}),
        (bytes, "aGk="),
        (bytes, {"base64": "a"}),
        (set[int], "12"),
        (Path, 1),
    ],
)
def test_a_record_that_would_change_is_refused(kind, stored):
    with pytest.raises(NotParsed):
        parsed("w", "k", kind, stored)


@pytest.mark.parametrize(
    ("kind", "typed", "value"),
    [
        (Path, "scans/1.pdf", Path("scans/1.pdf")),
        (Path | None, "12", Path("12")),
        (set[int], "[2, 1]", {1, 2}),
        (dict[int, str], '{"1": "cover"}', {1: "cover"}),
        (bytes, '{"base64": "JVBERg=="}', b"%PDF"),
    ],
)
def test_the_stored_form_can_be_typed(kind, typed, value):
    assert parsed("w", "k", kind, parse_answer(typed, type_stored(kind))) == value


def test_a_subclass_of_dict_is_stored_as_a_dict():
    assert as_declared(dict[int, int], Counter([3, 3])) == {"3": 2}


def test_a_value_that_contains_itself_is_refused():
    folder = {"sizes": {1: Decimal(1)}}
    folder["inner"] = [folder, folder]
    with pytest.raises(NotEncodable, match=r"keys must be str|contains itself"):
        JsonCodec().encode(as_declared(Folder, folder))


def test_a_set_is_stored_alike_under_every_hash_seed():
    """RUN-VALUE-DECLARED: so a repeated start or signal is recognized in another process."""
    program = (
        "from durable_core.codec import JsonCodec; from durable_core.parsing import as_declared;"
        "value = {frozenset('fed'), frozenset('cab')};"
        "print(JsonCodec().encode(as_declared(set[frozenset[str]], value)))"
    )
    for seed in "12":
        environment = os.environ | {"PYTHONHASHSEED": seed}
        stored = subprocess.check_output([sys.executable, "-c", program], env=environment)
        assert stored.strip() == b'[["a","b","c"],["d","e","f"]]'


def test_binary_data_in_a_pydantic_model_needs_the_setting_that_the_error_names(bench):
    class Binary(Model, ser_json_bytes="base64", val_json_bytes="base64"): ...

    fields = {"file": Path("a"), "pages": {}, "text": b"\xff"}
    with pytest.raises(NotEncodable, match="ser_json_bytes"):
        bench.declare(identity_of(Model)).delay(Model(**fields))
    job = bench.declare(identity_of(Binary))
    handle = job.delay(Binary(**fields))
    bench.settle(job)
    assert handle.result() == Finished(Binary(**fields))


@pytest.mark.slow
@pytest.mark.parametrize("driver", ["pysqlite", "psycopg"])
async def test_a_transaction_may_return_such_a_value(url_for, driver):
    files = {1: {Path("a")}}

    async def list_files(_cursor):
        return files

    effect = list_files if driver == "psycopg" else lambda _cursor: files

    @workflow
    async def main(run: Run) -> bool:
        return await run.transact("list", effect, returns=dict[int, set[Path]]) == files

    async with durable_core.open(url_for(driver)) as store:
        await main.start(store, 1)
        await Worker(store).settle(main)
        assert await main.result(store, 1) == Finished(True)
