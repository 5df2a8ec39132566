"""Has the store apply the operation of `run.transact`, and record its result, in one commit."""

from typing import Never, cast

from durable_core._kernel.calls import Call, Transaction
from durable_core._kernel.driver.writer import Writer
from durable_core._steps.declared_effects import returning_declared
from durable_core.backend._broken_connections import may_still_commit
from durable_core.contract import Recorded
from durable_core.errors import Fenced, TooLarge


async def transact(writer: Writer, call: Call, work: Transaction) -> None:
    """Makes one attempt. Nothing stops it, since its commit might land after what follows."""
    journal, records = writer.journal, writer.records
    claim = records.claim
    effect: Never = cast("Never", returning_declared(work.effect, work.parse))  # typed by `Run`
    if records.hooks.probe is not None:
        effect = records.hooks.probe.wrap_transaction(call.key, effect)

    async def commit() -> None:
        sent = claim.monotonic()
        value = await records.checkpointer.transact(claim.holder, call.key, effect)
        records.wrote(sent, call.key, Recorded(value, True))
        journal.fresh.add(call.key)

    await claim.ready(records.checkpointer, call.key, work.within)
    try:
        await writer.place(commit, call.key)
    except Exception as error:
        if call.key in journal.positions:  # only the reply to the commit was lost
            return
        if may_still_commit(error, work.effect):  # only the next claim keeps it from a refund
            reason = f"{type(error).__name__}: {error}"
            raise Fenced(journal.workflow, claim.holder.token, call.key, reason) from error
        own = (journal.workflow, call.key)
        if isinstance(error, TooLarge) and (error.workflow, error.key) == own:
            await writer.add_too_large(call, error)
        else:
            await writer.add_raised(call, error)
