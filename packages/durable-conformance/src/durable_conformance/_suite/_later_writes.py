"""A few writes that show whether an earlier call has left a connection or a lock in a bad state."""

from durable_conformance._suite._outage import eventually
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import Broken, answers, same
from durable_core.contract import Durable, Pass, Start, Starter, offers
from durable_core.keys import INPUT

_NEVER_ISSUED = 2**31 - 1  # a fencing token that no claim has


async def write_and_read(
    writer: Durable[object], reader: Durable[object], workflow: str, when: str
) -> None:
    """Writes and deletes a new workflow as workers and clients do. The reader must see both.

    A store may send these writes on different connections, in batches or in transactions.
    """
    records = writer.checkpointer
    holder = await records.claim(workflow, LONG, LONG)
    if holder is None:
        raise Broken(f"a claim of a new workflow is granted {when}", "None")
    values = ["arrive", "record", "supply"]
    replies = [
        (await writer.arrive(workflow, INPUT, "arrive")).value,
        (await records.record(holder, "step", "record")).value,
        (await records.supply(workflow, "signal", "supply")).value,
    ]
    if offers(starter := writer, Starter):
        values.append("deliver_or_start")
        replies.append((await starter.deliver_or_start(Start(workflow), "deliver_or_start")).value)
    same(replies, values, f"the replies to writes {when}")

    stored = await reader.checkpointer.load(workflow)
    same(list(stored.values()), values, f"what another client reads of the writes {when}")
    await writer.delete(workflow)
    left = await reader.checkpointer.load(workflow)
    same(list(left), [], f"what another client reads of a workflow that was deleted {when}")


async def write_after_a_kill(bench: Bench, workflow: str, call: str) -> None:
    """Waits until the store works again. A lock of the dead process may have to expire first."""
    store, when = bench.durable, f"after a process was killed in {call}"

    async def use() -> None:
        nobody = Pass(workflow, _NEVER_ISSUED, await store.scheduler.now())
        # This call is refused, but it needs the workflow's lock.
        await store.checkpointer.renew(nobody, LONG)
        await write_and_read(store, store, bench.workflow(), when)

    promised = f"another client writes {when}"
    await answers(eventually(bench, use, promised), promised, times=12)
