"""Orders whose refund is a child."""

import asyncio

from conformance.scenarios.operators.family import family
from conformance.scenarios.operators.fates import DIES, DOWN, SLOW
from conformance.scenarios.operators.services import step
from conformance.scenarios.stories.library.shared import NEVER_TWICE, ONCE
from durable_core import Cancelled, StepFailed
from durable_flow import workflow
from durable_flow.runtime import Run


@workflow
async def repayment(run: Run) -> None:
    await step(run, "lookup", retry=ONCE)
    await step(run, "refund", retry=NEVER_TWICE)


@family({"lookup": DOWN, "refund": DOWN}, may_crash_at_ends=True, depth=2)
def crash_at_the_failure():
    @workflow
    async def order(run: Run) -> None:
        await run.child("repay", repayment, 1)

    return [order, repayment]


@family({"lookup": DOWN, "refund": DOWN | DIES})
def child_in_a_cleanup():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await run.awaiting("delivered", bool)
        except Cancelled:
            await run.child("repay", repayment, 1)
            raise

    return [order, repayment]


@family({"lookup": DOWN, "refund": DOWN}, depth=4)
def child_in_a_cleanup_before_finally():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await run.awaiting("delivered", bool)
        except Cancelled:
            await run.child("repay", repayment, 1)
            raise
        finally:
            await step(run, "unlock")

    return [order, repayment]


@family({"lookup": DOWN})
def child_in_a_cleanup_with_an_alert():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await run.awaiting("delivered", bool)
        except Cancelled:
            try:
                await run.child("repay", repayment, 1)
            except StepFailed:
                await step(run, "alert")
                raise
            raise

    return [order, repayment]


@family({"lookup": DOWN, "refund": DOWN | SLOW})
def shielded_child_in_finally():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await run.awaiting("returned", bool)
        finally:
            await asyncio.shield(run.child("repay", repayment, 1))

    return [order, repayment]
