"""An entity has a run on the workers of a release, and `steps=False` on those of this code."""

import os
from collections import Counter
from datetime import timedelta

import pytest

from conformance.compatibility import dumps, form_worker
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.form_worker import Deposit, account_of, log
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import OF_CURRENT_FORMAT
from conformance.compatibility.test_rolling_deploy import worker
from durable_core import Failed, Finished, result, revive

MINUTE = timedelta(minutes=1)
account = account_of("client")

pytestmark = pytest.mark.parametrize(
    ("release", "layout"),
    [
        case_in_turn(release, f"forms-{layout}", layout)
        for release in OF_CURRENT_FORMAT
        if "baskets" not in release.without  # it has entities
        for layout in ("sqlite", "postgres", "redis")
    ],
)


@pytest.fixture
def url(layout):
    with dumps.empty(layout) as empty:
        yield empty


@pytest.fixture
def running(release, layout, url, checkout, tmp_path):
    environments = {"old": checkout(release).environment(), "new": os.environ}
    return lambda name: worker(layout, url, name, tmp_path, environments[name], form_worker)


class Teller:
    """Sends deposits, which are numbered from 1 for each key, and checks what has come of them."""

    def __init__(self, store):
        self._store = store
        self._sent = Counter()

    async def send(self, key, fails_on=""):
        """Returns the id of the request."""
        self._sent[key] += 1
        number = self._sent[key]
        await account.send(self._store, key, Deposit(number, fails_on), once=number)
        return account.id(key, number)

    async def worker_of(self, request):
        ended = await result(self._store, request, wait=MINUTE)
        assert isinstance(ended, Finished), f"{request}: {ended}"
        return ended.value

    async def was_filed(self, request):
        """The input of a request that was started has no writer."""
        return (await self._store.checkpointer.history(request))["input"].token is not None

    async def check_all_ran_once_and_in_order(self):
        for key, last in self._sent.items():
            await account.send(self._store, key, Deposit(99), once=1)  # a repeat
            await account.ask(self._store, key, 0, once="last", timeout=MINUTE)
            numbers = range(1, last + 1)
            expected = [one for n in numbers for one in ((n, -n) if n % 7 == 0 else (n,))]
            assert (await account.state(self._store, key)).handled == [*expected, 0]
            await log.ask(self._store, key, 0, once="last", timeout=MINUTE)
            assert await log.state(self._store, key) == [*numbers[4::5], 0]


async def test_both_forms_share_the_keys(layout, url, running):
    # The release makes the schema.
    async with running("old"), LAYOUTS[layout].open(url) as store, running("new"):
        teller = Teller(store)
        seen = {key: set() for key in ("ann", "bob", "cy")}
        while not any({("old", False), ("new", True)} <= ways for ways in seen.values()):
            requests = [(key, await teller.send(key)) for key in seen for _ in range(8)]
            for key, request in requests:
                seen[key].add((await teller.worker_of(request), await teller.was_filed(request)))
        await teller.check_all_ran_once_and_in_order()


@pytest.mark.parametrize(("first", "second"), [("old", "new"), ("new", "old")], ids=["up", "back"])
async def test_a_key_that_is_held_up_changes_its_form(layout, url, running, first, second):
    async with running("old"):
        pass  # the release makes the schema
    async with LAYOUTS[layout].open(url) as store:
        teller = Teller(store)
        done = [await teller.send("ann") for _ in range(12)]
        failing = await teller.send("ann", fails_on=first)
        backlog = [await teller.send("ann") for _ in range(20)]
        async with running(first):
            assert isinstance(await result(store, failing, wait=MINUTE), Failed)

        async with running(second):
            assert await revive(store, failing)
            await teller.check_all_ran_once_and_in_order()
            for request in failing, *backlog:
                assert await teller.worker_of(request) == second
            assert await teller.was_filed(done[-1] if first == "new" else backlog[-1])
