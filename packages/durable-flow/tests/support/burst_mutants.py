"""The wrong versions of `--burst`, for `test_flow_mutants.py`."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

BURST = "durable_flow.worker._burst:Burst"


@breaks("RUN-WORK-BURST", f"{BURST}._start_due", "only the first queue is emptied")
async def _(real, burst, loop, queues):
    return await real(burst, loop, queues[:1])


@breaks("RUN-WORK-BURST", f"{BURST}.take_turns", "a burst ends after one search")
async def _(_real, burst, loop, queues):
    await burst._start_due(loop, queues)


@breaks("RUN-WORK-BURST-PURGE", "durable_flow.worker._burst:_purge", "expired workflows stay")
async def _(_real, *_arguments):
    return None


@breaks(
    "RUN-WORK-BURST",
    "durable_flow.runtime.worker._crash_loops:CrashLoopDetector.inherit_uptime",
    "a crashed workflow never runs again",
)
def _(_real, *_arguments):
    return None
