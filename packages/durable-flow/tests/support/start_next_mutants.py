"""The wrong versions of `start_next`, for `test_flow_mutants.py`."""

from datetime import timedelta

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

RUNS = "durable_flow.workflows._numbered:NumberedRuns"
COUNTER = "durable_flow.workflows._counter:Counter"


@breaks("RUN-START-NEXT", f"{RUNS}._is_open", "a run starts beside an open one")
async def _(*_):
    return False


@breaks("RUN-START-NEXT", f"{RUNS}._is_only_reserved", "a run that is being started has ended")
async def _(*_):
    return False


@breaks("RUN-START-NEXT-NUMBER", f"{COUNTER}.read", "only the stored runs count")
async def _(*_):
    return None


@breaks("RUN-START-NEXT-NUMBER", f"{COUNTER}.replace", "a slow caller overwrites the counter")
async def _(real, counter, _old, new):
    return await real(counter, await counter.read(), new)


@breaks("RUN-START-NEXT-REPLACE", f"{RUNS}._cancel", "the replaced run goes on")
async def _(*_):
    pass


@breaks("RUN-START-NEXT-REPLACE", f"{RUNS}.check", "a bad call cancels the open run")
def _(*_):
    pass


@breaks("RUN-COUNTER-HIDDEN", f"{COUNTER}.replace", "a claim on the counter lasts")
async def _(real, counter, *counts):
    is_replaced = await real(counter, *counts)
    await counter._store.checkpointer.claim(counter._id, timedelta(hours=1), timedelta(hours=1))
    return is_replaced
