"""The wrong test helpers: `check=` and `during_steps=` of `crash_everywhere`, and `skip_time`."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-SETTLE-CHECK",
    "durable_flow.testing._checks:_objection_to",
    "a check refuses nothing",
)
async def _(real, ended, check):
    await real(ended, check)


@breaks(
    "RUN-SETTLE-CHECK",
    "durable_flow.testing._driver:Driver.cancel",
    "no cancellation comes while a step runs",
)
async def _(real, driver):
    return None


@breaks(
    "RUN-SETTLE-CHECK",
    "durable_flow.testing._driver:Driver._cancel_before_retry",
    "no cancellation comes before a retry",
)
async def _(real, driver):
    return False


@breaks(
    "RUN-SETTLE-DURING",
    "durable_flow.testing._interceptor:EffectsInterceptor.poll",
    "the step ends before the answer is heard",
)
def _(real, interceptor):
    return None


SKIPPING = "durable_flow.testing._skipping"


@breaks("RUN-SKIP-TIME", f"{SKIPPING}:queues_with_work", "only one queue runs")
async def _(real, store):
    return [queue for queue in await real(store) if queue == "default"]


@breaks("RUN-SKIP-TIME", f"{SKIPPING}:list_timers", "the clock jumps once")
async def _(real, store, at_start):
    return []


@breaks("RUN-SKIP-TIME-POLLS", f"{SKIPPING}:_without_polls", "each poll is a timer")
async def _(real, store, one):
    return [one.due]


@breaks("RUN-SKIP-TIME-POLLS", f"{SKIPPING}:list_timers", "an added function never runs")
def _(real, store, at_start):
    return real(store, ())
