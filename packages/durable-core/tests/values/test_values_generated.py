"""A value of a generated type comes back as it was given at every entry point, or is refused by
name.
"""

import json
from collections import defaultdict
from contextlib import nullcontext, suppress
from datetime import timedelta

import pytest
from generated_types import Types, fingerprint

import durable_core
import durable_flow.runtime
from durable_conformance.memory import MemoryDurable
from durable_core import Finished, JsonCodec, NotEncodable, NotParsed
from durable_flow.runtime import Again, Worker, answer, result, send, start, status

ENTRY_POINTS = [
    "input",
    "step",
    "each",
    "transact",
    "answer",
    "signal",
    "default",
    "message",
    "child",
    "again",
    "result",
]


def body_that_passes(declared, value, seen):
    """The id of each workflow is an entry point. What comes back there is added to `seen`."""
    first_life = {}

    async def effect(*_):
        return value

    effect.__annotations__["return"] = declared

    async def body(run):
        match run.workflow:
            case "input":
                got = await run.input(declared)
            case "step":
                got = await run.step("step", effect)
            case "each":
                (got,) = await run.each("each", effect, [1])
            case "transact":
                got = await run.transact("transact", lambda _: value, declared)
            case "answer" | "signal":
                got = await run.awaiting(run.workflow, declared)
            case "default":
                got = await run.awaiting(
                    "default", declared, timeout=timedelta.resolution, default=value
                )
            case "message":
                got = (await run.receive("message", declared, after=None))[0].value
            case "child":
                got = await run.child("child", "echo", value, returns=declared)
            case "echo":
                return await run.input(declared)
            case "again" if first_life.setdefault(
                "key", run.idempotency_key("life")
            ) == run.idempotency_key("life"):
                return Again(value)
            case "again":
                got = await run.input(declared)
            case "result":
                return value
        seen[run.workflow].append(got)
        await run.awaiting("replay", bool)

    return body


async def through_every_entry_point(store, declared, value):
    """Returns what came back at each entry point, on every pass, and why the others were
    refused.
    """
    seen, refused = defaultdict(list), {}
    body = body_that_passes(declared, value, seen)

    async def attempt(name, call):
        try:
            return await call
        except (NotEncodable, NotParsed) as error:
            refused[name] = str(error)

    for name in ENTRY_POINTS:
        await attempt(name, start(store, name, value if name == "input" else None))
    await attempt("signal", durable_flow.runtime.signal(store, "signal", "signal", value))
    await Worker(store).settle(body)
    await attempt("answer", answer(store, "answer", "answer", value))
    await attempt("message", send(store, "message", value))
    await Worker(store).settle(body)
    for name in ENTRY_POINTS:
        with suppress(durable_core.NotAsked):
            await answer(store, name, "replay", True)
        await durable_flow.runtime.revive(store, name)
    await Worker(store).settle(body)
    if isinstance(ended := await attempt("result", result(store, "result", declared)), Finished):
        seen["result"].append(ended.value)
    for name in ENTRY_POINTS:
        if not seen[name] and name not in refused:
            refused[name] = (await status(store, name)).reason
    return seen, refused


async def check(seed, *, hazards, opened=None):
    types = Types(seed, hazards=hazards)
    generated = types.draw()
    value = generated.make()
    async with opened or nullcontext(MemoryDurable()) as store:
        seen, refused = await through_every_entry_point(store, generated.type, value)
    for name in ENTRY_POINTS:
        for got in seen[name]:
            assert fingerprint(got) == fingerprint(value), f"seed {seed}, {name}"
        if name in refused:
            assert types.has_hazard, f"seed {seed}, {name}: {refused[name]}"
            assert (
                f"of workflow {name!r}" in refused[name] or "of workflow 'echo'" in refused[name]
            ), f"seed {seed}"
        else:
            assert len(seen[name]) >= (1 if name == "result" else 2), (
                f"seed {seed}, {name}: it was not replayed"
            )
    if not types.has_hazard:
        text = JsonCodec().encode(value)
        assert json.loads(text) == JsonCodec().decode(text), (
            "other readers of JSON see the same value"
        )
    return refused


@pytest.mark.parametrize("seed", range(8))
async def test_an_ordinary_value_comes_back_as_it_was_given(seed):
    """RUN-VALUE, RUN-VALUE-NOTES: types, order, zones and unset fields, on the first pass and on
    replay.
    """
    await check(seed, hazards=False)


@pytest.mark.slow
async def test_a_value_that_would_change_is_refused_by_name():
    """RUN-VALUE, RUN-VALUE-STEP: also after the workflow is revived."""
    refusals = [await check(seed, hazards=True) for seed in range(15)]
    assert sum(len(refused) == len(ENTRY_POINTS) for refused in refusals) >= 3


@pytest.mark.slow
@pytest.mark.parametrize("hazards", [False, True])
async def test_many_generated_values(hazards):
    """RUN-VALUE"""
    for seed in range(100, 125):
        await check(seed, hazards=hazards)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2000, 2004))
async def test_generated_values_in_a_file(seed, tmp_path):
    """RUN-VALUE"""
    await check(
        seed,
        hazards=seed % 2,
        opened=durable_core.open(f"sqlite:///{tmp_path}/values.db", synchronous="NORMAL"),
    )
