"""The wrong workers for announcements."""

from replacing import Mutants

MUTANTS = Mutants()


@MUTANTS.breaks(
    "RUN-WORK-ANNOUNCE",
    "durable_flow.runtime.worker._announcements:Announcer._announce",
    "a stopped worker stays active",
)
async def _(real, announcer, store, keep):
    if keep:
        await real(announcer, store, keep)
