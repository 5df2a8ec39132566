"""The manual's table "What each store can do" agrees with the stores."""

import re
from importlib.resources import files
from importlib.util import find_spec
from pathlib import Path

import pytest

from conformance.harnesses.sqlite import SplitSqliteHarness
from conformance.scenarios.place import MINUTE, Place
from durable_core import contract
from durable_core.contract import offers
from durable_core.errors import Misconfigured, NotAsked
from durable_flow import workflow
from durable_flow.runtime import Run, answer, send, status

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "stores.md"


@workflow
async def order(run: Run) -> None:
    pass


def column_of(title):
    table = PAGE.read_text().partition("## What each store can do")[2].partition("\n## ")[0]
    header, _, *rows = (row.split(" | ") for row in re.findall(r"(?m)^\| (.*) \|$", table))
    column = header.index(title)
    return {re.match(r"\[(.*?)]", row[0])[1]: row[column].startswith("yes") for row in rows}


async def accepts(call):
    try:
        await call
    except Misconfigured:
        return False
    except NotAsked:  # the store knows what the workflow waits for
        pass
    return True


async def applies_an_effect_once(place, store):
    holder = await store.checkpointer.claim("effect/1", MINUTE, MINUTE)
    for _ in range(2):
        await store.checkpointer.transact(holder, "pay", place.effects.add("paid", 1))
    return await place.effects.applied("paid") == 1


async def features_of(place, store):
    package = type(store).__module__.partition(".")[0]
    schema = files(package) / "current.sql"
    return {
        "Exactly-once steps": await applies_an_effect_once(place, store),
        "ORM steps": offers(store, contract.Host),
        "Start in your own transaction": offers(store, contract.Joiner),
        "SQL functions": schema.is_file() and "durable_start(" in schema.read_text("utf-8"),
        # a job with a waiting key is started by a message
        "Waiting keys": await accepts(send(store, "order/1", "call", start=None)),
        "Several queues": await accepts(order.start(store, 3, queue="other")),
        "Delayed start": await accepts(order.start(store, 4, delay=MINUTE)),
        "Deadline": await accepts(order.start(store, 5, deadline=MINUTE)),
        "Start by a message": await accepts(send(store, "order/6", "call", start=None)),
        "Answers": await accepts(answer(store, "effect/1", "approved", True)),
        "Status": await accepts(status(store, "order/1")),
        "Priority": offers(store, contract.Prioritizer),
        "Limits": offers(store.checkpointer, contract.Places) or offers(store, contract.Places),
        "Fair limits": offers(store, contract.WaitList),
        "A cached workflow stays with its worker": offers(store, contract.Affinity),
        "Streams": offers(store.checkpointer, contract.Streams) or offers(store, contract.Streams),
        "Tags": await accepts(order.start(store, 2, tags={"customer": 42})),
        "Lists of runs": await accepts(order.runs(store)),
        "Start a key again": await accepts(order.start_next(store, "shop")),
        "CLI and web console": offers(store, contract.Catalog),
        "Copy to Postgres": find_spec(f"{package}.copying") is not None,
    }


@pytest.mark.parametrize("title", ["SQLite", "Postgres", "Redis"])
async def test_a_store_lacks_only_what_its_column_says(title, started, tmp_path):
    place = Place.fresh(*started.given(title.lower()), tmp_path)
    async with place.open() as store:
        features = await features_of(place, store)
    assert features == dict.fromkeys(features, True) | column_of(title)


async def test_a_split_store_has_only_the_features_of_its_checkpointer(tmp_path):
    place = Place.fresh(SplitSqliteHarness(), "", tmp_path)
    async with place.open() as store:
        features = await features_of(place, store)
    offered = {name for name, is_offered in features.items() if is_offered}
    assert offered == {"Exactly-once steps", "Limits", "Streams", "Lists of runs"}
