"""The wrong crash tests, for `check=` and `during_steps=` of `crash_everywhere`."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-SETTLE-CHECK",
    "durable_conformance.testing._checks:_objection_to",
    "a check refuses nothing",
)
async def _(real, ended, check):
    await real(ended, check)


@breaks(
    "RUN-SETTLE-CHECK",
    "durable_conformance.testing._driver:Driver.cancel",
    "no cancellation comes while a step runs",
)
async def _(real, driver):
    return None


@breaks(
    "RUN-SETTLE-CHECK",
    "durable_conformance.testing._driver:Driver._cancel_before_retry",
    "no cancellation comes before a retry",
)
async def _(real, driver):
    return False


@breaks(
    "RUN-SETTLE-DURING",
    "durable_conformance.testing._interceptor:EffectsInterceptor.poll",
    "the step ends before the answer is heard",
)
def _(real, interceptor):
    return None
