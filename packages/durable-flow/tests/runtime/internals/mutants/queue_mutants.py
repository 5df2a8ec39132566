"""The wrong workers for several queues."""

from datetime import timedelta

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-QUEUES", "durable_flow.runtime.worker._queues:views_of", "only the last queue is served"
)
def _(real, store, queues):
    return real(store, queues)[-1:]


@breaks(
    "RUN-QUEUES-FAIR",
    "durable_flow.runtime.worker._shared_slots:SharedSlots._slots_of",
    "queues take turns, whatever they hold",
)
def _(real, shared, queue):
    return 0


@breaks(
    "RUN-QUEUES-FULL",
    "durable_flow.runtime.worker._shared_slots:_put_back",
    "a turn goes to the end",
)
async def _(real, queue, turns):
    for turn in turns:
        await queue.settings.durable.hand_back(turn, timedelta(0))
