"""Orders without children."""

from conformance.scenarios.operators.family import ROOT, family
from conformance.scenarios.operators.fates import DIES, DOWN, SLOW
from conformance.scenarios.operators.services import Declined, call, mistake, step
from conformance.scenarios.stories.library.shared import NEVER_TWICE, ONCE
from durable_core import Cancelled, GiveUp, StepFailed
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run

NO_CARRIER = "no carrier takes it"


@family({"ship": DOWN | SLOW, "refund": DOWN | SLOW}, depth=4)
def except_blocks():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await step(run, "ship", retry=ONCE)
        except StepFailed:
            await step(run, "refund", retry=ONCE)
        except Cancelled:
            await step(run, "refund", retry=ONCE)
            raise

    return [order]


@family({"ship": DOWN | SLOW, "refund": DOWN | SLOW}, depth=4)
def flag_and_finally():
    @workflow
    async def order(run: Run) -> None:
        is_shipped = False
        try:
            await step(run, "charge")
            await step(run, "ship")
            is_shipped = True
        finally:
            if not is_shipped:
                await step(run, "refund")

    return [order]


@family({"refund": DOWN | DIES, "unlock": DOWN}, depth=4)
def counted_cleanup():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await run.awaiting("delivered", bool)
        except Cancelled:
            await step(run, "refund", retry=NEVER_TWICE)
            raise
        finally:
            await step(run, "unlock", retry=ONCE)

    return [order]


@family({"pay": DOWN | DIES}, input={}, depth=4)
def job_with_on_failure():
    async def alert() -> None:
        await call("alert", "alert")

    @BlockingClient("sqlite:///never-opened.db").job(
        name="order", retry=NEVER_TWICE, on_failure=alert
    )
    async def order() -> None:
        await call(ROOT, "pay", is_counted=True)

    return [order.workflow]


@family({"ship": DOWN, "refund": DOWN}, depth=4)
def give_up():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await step(run, "ship", failures=(Declined,))
        except StepFailed as failed:
            raise GiveUp(NO_CARRIER) from failed
        except Cancelled:
            await step(run, "refund", retry=ONCE)
            raise

    return [order]


@family({"refund": DOWN}, depth=4)
def mistake_in_a_cleanup():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await run.awaiting("delivered", bool)
        except Cancelled:
            mistake()
            await step(run, "refund", retry=ONCE)
            raise

    return [order]
