"""Large values, unusual values and dicts, through every write and every read."""

from asyncio.tasks import sleep
from collections.abc import (
    Sequence,
)
from contextlib import (
    suppress,
)
from itertools import takewhile
from logging import getLogger
from typing import NamedTuple
from unittest.mock import patch

from durable_conformance._suite._common import (
    begun,
    for_each,
)
from durable_conformance._suite._edges import (
    SIZES,
    exactly,
    probes,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import NOW, Bench
from durable_conformance._support.expect import (
    Broken,
    answers,
    holds,
    mapping,
    same,
    sequence,
)
from durable_conformance._support.protocols import can_file, has_finisher
from durable_core import contract
from durable_core.contract import (
    Finished,
    Start,
    Turn,
    offers,
)
from durable_core.errors import (
    NotEncodable,
)
from durable_core.keys import (
    INPUT,
    OUTCOME,
    STARTED,
)

_ALWAYS_ACCEPTED = 100_000  # bytes

# Values that a database changes if it parses the encoding, or that a driver takes for "no value".
_UNUSUAL: Sequence[object] = (
    *(
        None,
        False,
        0,
        "",
        list[object](),
        dict[str, object](),
        1.0,
        2**63 + 1,
        0.1 + 0.2,
        "1",
        "null",
        "a\0b",
    ),
    ["a ", "e\u0301\U0001f600", "\\n\r\n'%s?", "2024-01-01T00:00:00.000+02:00", 1e300, -(10**40)],
    {"$set": {"a.b": None}, "": [list[object](), None], "_id": 2**53 + 1, "A": 1.0, "a": ""},
)


class _Written(NamedTuple):
    """Where a value was written, and what the write has returned for it."""

    key: str
    value: object


def _sorted_keys(value: object) -> object:
    """Returns a value with every dict sorted by key, since only ANY-DICT specifies the order."""
    kind = type(value)
    if kind is dict:
        items = mapping(value)
        return {key: _sorted_keys(items[key]) for key in sorted(items, key=str)}
    return [_sorted_keys(item) for item in sequence(value)] if kind is list else value


async def _write(bench: Bench, method: str, turn: Turn, value: object) -> _Written:
    """Writes a value into the turn's workflow with one of `_methods`."""
    store, durable, workflow = bench.checkpointer, bench.durable, turn.holder.workflow
    match method:
        case "record":
            return _Written("k", (await store.record(turn.holder, "k", value)).value)
        case "supply":
            return _Written("k", (await store.supply(workflow, "k", value)).value)
        case "arrive":
            return _Written("k", (await durable.arrive(workflow, "k", value)).value)
        case "finish":
            return _Written(OUTCOME, (await durable.finish(turn, value)).value)
        case "finish_with":
            return await _finish_with(bench, turn, value)
        case "append" | "deliver":
            add = store.append if method == "append" else durable.deliver
            entry = await add(workflow, value, once="once")
            return _Written(entry.key, entry.value)
        case "restart":
            await durable.restart(turn, value)
        case "restart of the checkpointer":
            await store.restart(turn.holder, value)
        case "file":
            return await _file(bench, turn, value)
        case "file_and_restart":
            await bench.as_a(contract.Filer).file_and_restart(turn, value, {}, {}, turn.holder.at)
        case _:
            return await _start(bench, method, workflow, value)
    return _Written(INPUT, (await store.load(workflow)).get(INPUT, "no input"))


async def _start(bench: Bench, method: str, workflow: str, value: object) -> _Written:
    starter = bench.as_a(contract.Starter)
    await bench.durable.delete(workflow)
    if method == "deliver_or_start":
        entry = await starter.deliver_or_start(Start(workflow), value)
        return _Written(entry.key, entry.value)
    (recorded,) = await starter.start_many([Start(workflow, value, note=value)])
    note = (await bench.checkpointer.load(workflow)).get(STARTED)
    same(_sorted_keys(note), _sorted_keys(recorded.value), "the note of a start")
    return _Written(INPUT, recorded.value)


async def _finish_with(bench: Bench, turn: Turn, value: object) -> _Written:
    if not await bench.as_a(contract.Finisher).finish_with(turn, "k", value, value, took=NOW):
        return await _write(bench, "finish", turn, value)
    records = await bench.checkpointer.load(turn.holder.workflow)
    outcome = records.get(OUTCOME, "no outcome")
    same(_sorted_keys(records.get("k", "no record")), _sorted_keys(outcome), "the step's result")
    return _Written(OUTCOME, outcome)


async def _file(bench: Bench, turn: Turn, value: object) -> _Written:
    other = bench.workflow("filed")
    await bench.as_a(contract.Filer).file(turn.holder, {"k": value}, {other: {OUTCOME: value}})
    own = (await bench.checkpointer.load(turn.holder.workflow)).get("k", "no record")
    outcome = (await bench.checkpointer.load(other)).get(OUTCOME, "no outcome")
    same(_sorted_keys(outcome), _sorted_keys(own), "the outcome of a filed workflow")
    await bench.durable.delete(other)
    return _Written("k", own)


def _methods(bench: Bench) -> list[str]:
    methods = ["record", "supply", "arrive", "finish", "append", "deliver"]
    methods += ["restart", "restart of the checkpointer"]
    if offers(bench.durable, contract.Starter):
        methods += ["start_many", "deliver_or_start"]
    if can_file(bench.durable):
        methods += ["file", "file_and_restart"]
    if has_finisher(bench.durable):
        methods.append("finish_with")
    return methods


async def _read(bench: Bench, turn: Turn, key: str) -> dict[str, object]:
    """Returns what each read has under a key, and deletes the workflow."""
    store, durable, workflow = bench.checkpointer, bench.durable, turn.holder.workflow
    loaded, history = await store.load(workflow), await store.history(workflow)
    holds(key in loaded and key in history, f"load and history have {key!r}", list(loaded))
    found = {"load": loaded[key], "history": history[key].value}
    found["a second write"] = (await store.supply(workflow, key, "second")).value
    if offers(store, contract.Excerpts):
        found["excerpt"] = (await store.excerpt(workflow, [key])).get(key, "no record")
    if key == OUTCOME:
        result = await durable.result(workflow)
        found["result"] = result.value if isinstance(result, Finished) else "not finished"
    else:
        await durable.hand_back(turn, NOW)
        if (records := (await bench.turn(workflow)).records) is not None:
            found["begin"] = records.get(key, "no record")
    await durable.delete(workflow)
    return found


async def _is_kept(bench: Bench, value: object, refusal: type[Exception]) -> None:
    """Checks that every write keeps a value, or raises `refusal` and keeps no part of it."""
    try:
        expected = _sorted_keys(bench.checkpointer.roundtrip(value))
    except refusal:
        return
    for method in _methods(bench):
        turn = await begun(bench)
        try:
            written = await _write(bench, method, turn, value)
        except Broken:
            raise
        except refusal:
            left = await bench.checkpointer.load(turn.holder.workflow)
            is_start = method in ("start_many", "deliver_or_start")
            same(left, {} if is_start else {INPUT: 1}, f"the records after a refused {method}")
            await bench.durable.delete(turn.holder.workflow)
            continue
        same(_sorted_keys(written.value), expected, f"what {method} stores")
        for read, found in (await _read(bench, turn, written.key)).items():
            same(_sorted_keys(found), expected, f"what {read} returns after {method}")
    if "streams" in bench.harness.offers:
        holder = await bench.claim(bench.workflow())
        try:
            await bench.streams.publish(holder, "step", [value])
        except refusal:
            return
        entries = await bench.streams.published(holder.workflow)
        same([_sorted_keys(one.value) for one in entries], [expected], "what published returns")


def _text(bench: Bench, size: int) -> str:
    """Returns a text of about so many bytes, which does not compress well."""
    return bench.random.randbytes(size // 2).hex() + "\u00e9\U0001f600"


@probes(SIZES)
async def are_kept_or_refused(bench: Bench, size: int) -> None:
    """No write cuts a large value short."""
    refusal = Exception if size > _ALWAYS_ACCEPTED else NotEncodable
    with patch.object(
        getLogger("durable_core"), "disabled", True
    ):  # silences the warning about each large value
        await _is_kept(bench, _text(bench, size), refusal)


@shows("ANY-RANGE")
async def unusual_values_are_kept(bench: Bench) -> None:
    """Empty values, long numbers and odd keys come back unchanged from every write and read."""
    for value in _UNUSUAL:
        await _is_kept(bench, value, NotEncodable)


@shows("ANY-MANY")
async def megabytes_of_records_are_read(bench: Bench) -> None:
    """Reads and `delete` cover a history of several megabytes, and do not stop at a size limit."""
    turn, keys = await begun(bench), [INPUT]
    text = _text(bench, 90_000)
    with suppress(NotEncodable):  # a store may have a limit, if it raises
        for number in range(50):
            await bench.checkpointer.record(turn.holder, f"k{number}", text)
            keys.append(f"k{number}")
    if offers(store := bench.checkpointer, contract.Excerpts):
        exactly(await store.excerpt(turn.holder.workflow, keys), keys, "the keys of excerpt")
    await _read_and_delete(bench, turn, keys)


@shows("ANY-MANY")
async def a_history_of_11000_records_and_45_megabytes(bench: Bench) -> None:
    """Reads and `delete` cover a history beyond the usual row and size limits of a query."""
    turn, keys = await begun(bench), [INPUT]
    refusals: list[Exception] = []

    async def fill(prefix: str, count: int, value: str, seconds: float) -> int:
        async def record(key: str) -> None:
            try:
                await bench.checkpointer.record(turn.holder, key, value)
                keys.append(key)
            except Exception as refusal:  # a store may have a limit, if it raises
                refusals.append(refusal)
            await sleep(0)  # lets Ctrl+C through, even if the store never suspends

        before, is_time_up = len(keys), bench.allow(seconds)
        planned = (f"{prefix}{number}" for number in range(count))
        await for_each(takewhile(lambda _: not (refusals or is_time_up()), planned), record)
        return count - (len(keys) - before)

    small = await fill("small", 10_500, "", seconds=10)
    large = await fill("large", 500, _text(bench, 90_000), seconds=4)
    rest = f"{small + large:,} of 11,000 records and {large * 0.09:.0f} of 45 MB in one history"
    if refusals:
        bench.leave_out(rest, f"because the store raised {type(refusals[0]).__name__}")
    elif small or large:
        bench.leave_out(rest)
    await answers(_read_and_delete(bench, turn, keys), "each read and delete", times=100)


async def _read_and_delete(bench: Bench, turn: Turn, keys: Sequence[str]) -> None:
    store, workflow = bench.checkpointer, turn.holder.workflow
    exactly(loaded := list(await store.load(workflow)), keys, "the keys of load")
    exactly(await store.load(workflow, skip=len(keys) - 1), loaded[-1:], "the key after a skip")
    exactly(await store.history(workflow), keys, "the keys of history")
    await bench.durable.hand_back(turn, NOW)
    if (records := (await bench.turn(workflow)).records) is not None:
        exactly(records, keys, "the keys of a turn's records")
    await bench.durable.delete(workflow)
    exactly(await store.load(workflow), [], "the keys after delete")


@shows("ANY-DICT")
async def a_replay_sees_the_order_of_the_first_pass(bench: Bench) -> None:
    """After each write, every read has the keys of a dict as the write returned them."""
    inner = {"bb": 1, "c": 2, "10": 3, "a": 4, "9": 5}  # not sorted by text, length or number
    for method in _methods(bench):
        turn = await begun(bench)
        written = await _write(bench, method, turn, {**inner, "nested": [inner]})
        for read, found in (await _read(bench, turn, written.key)).items():
            same(repr(found), repr(written.value), f"what {read} returns after {method}")
