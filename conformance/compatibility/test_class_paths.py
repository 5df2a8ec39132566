"""Pickles and recorded exceptions name a class by its module, so these paths are stored data."""

import asyncio
import base64
import pickle
import pkgutil
import sys
from dataclasses import is_dataclass

import pytest

import durable_core
from conformance.compatibility import dumps, pickles
from conformance.compatibility.format1_process import Pickle
from conformance.compatibility.releases import RELEASES, ROOT
from durable_core import Finished, contract
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, result
from durable_flow.schedule import schedules, trigger

# The exceptions that a workflow or a step can raise, as a record names them.
RECORDED = {
    "durable_core.errors": (
        "AttemptLost Cancelled Contended DetailedError DuplicateStep DurableError EffectTorn "
        "Fenced GiveUp Misconfigured NoReply Nondeterministic NotAsked NotEncodable NotParsed "
        "OutcomeUnknown ReservedKey SchemaMismatch StepFailed Swallowed TooLarge Unread"
    ),
    "durable_flow._bridge.deadline": "CallTimedOut",
    "durable_flow._saga.decisions": "NondeterministicSaga",
    "durable_flow._saga.sagas": "DuplicateUndo",
    "durable_flow.entities._errors": "BadKey NoSuchMethod OnceReused Refused UnknownToThisCode",
    "durable_flow.entities._workflow_asks": "NoReply Refused",
    "durable_flow.jobs._snooze": "Snooze",
    "durable_flow.saga": "Undone",
}

# The values of the contract, as a pickle names them.
PICKLED = {
    "durable_core.contract._values": (
        "Delivery Description Entry Failed Failure Finished KeptSlot LimitSeen Listed Minute "
        "NameSeen Pass Published QueueSeen Recorded Slot Standing Start Torn Turn Wait "
        "WorkerProfile WorkerSeen Written"
    ),
}


def test_each_exception_has_the_name_that_records_give_it():
    stored = [f"{module}:{name}" for module, names in RECORDED.items() for name in names.split()]
    classes = map(pkgutil.resolve_name, stored)
    assert [f"{kind.__module__}:{kind.__qualname__}" for kind in classes] == stored


def test_a_value_of_the_contract_loads_from_a_pickle_with_its_public_path():
    stored = b"\x80\x02cdurable_core.contract\nFinished\n)\x81}X\x05\x00\x00\x00valueK\x01sb."
    assert pickle.loads(stored) == Finished(1)


def test_each_value_of_the_contract_is_where_new_pickles_name_it():
    """A step may return an `Entry`. If you move one, keep its path importable."""
    exported = [getattr(contract, name) for name in contract.__all__]
    values = [one for one in exported if is_dataclass(one)]
    stored = {f"{module}:{name}" for module, names in PICKLED.items() for name in names.split()}
    assert {f"{one.__module__}:{one.__qualname__}" for one in values} == stored


@pytest.mark.parametrize("module", ["durable_flow.limit", "durable_flow.limit._limit"])
def test_a_limit_is_where_stored_pickles_name_it(module):
    assert pkgutil.resolve_name(f"{module}:Limit") is Limit


async def report(run):
    return "written"


class Spy(Pickle):
    def __init__(self):
        self.read = b""

    def decode(self, encoded, /):
        self.read += base64.b64decode(encoded)
        return super().decode(encoded)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("release", "modules"),
    [
        (RELEASES["a24a3ba"], [b"durable_flow.schedule", b"durable_core._backoff"]),
        (RELEASES["bb46f06d"], [b"durable_flow._plan", b"durable_core._backoff"]),
        (RELEASES["be014b3b"], [b"durable_flow.schedule._plan", b"durable_core._engine.retry"]),
    ],
    ids=["late 0.1", "0.2", "0.14"],
)
async def test_a_pickled_schedule_continues_and_a_pickled_retry_loads(release, modules, checkout):
    codec = Spy()
    with dumps.empty("sqlite") as url:
        old = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", pickles.__name__, url),
            cwd=ROOT,
            env=checkout(release).environment("durable-core", "durable-flow", "durable-sqlite"),
        )
        assert await old.wait() == 0
        async with durable_core.open(url, codec=codec) as store:
            assert (await store.checkpointer.load("policy/1"))["input"] == pickles.RETRY
            await Worker(store).settle([report])
            (listed,) = await schedules(store)
            assert (listed.cron, listed.zone, listed.paused) == (pickles.CRON, pickles.ZONE, True)
            run = await trigger(store, "report")
            await Worker(store).settle([report])
            assert await result(store, run) == Finished("written")
    assert all(module in codec.read for module in modules)
