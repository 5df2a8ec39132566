"""Attempts that die with their worker: `count_lost` and `at_most_once`."""

from dataclasses import replace
from datetime import timedelta

from conformance.compatibility.histories.outside import Declined, do
from conformance.compatibility.histories.script import (
    OPERATOR,
    TWICE,
    Move,
    retry_despite_loss,
    started,
)
from durable_flow import OutcomeUnknown, Retry, Run, StepFailed, workflow


@workflow(retry=replace(TWICE, count_lost=True))
async def counted(run: Run) -> str:
    await run.step("render", do, "render")
    return await run.step("publish", do, "publish")


@workflow(retry=TWICE)
async def only_attempt(run: Run) -> str:
    try:
        return await run.step("render", do, "render", retry=Retry(attempts=1, count_lost=True))
    except StepFailed as failed:
        return await run.step("apologize", do, f"apologize for {failed.kind}")


@workflow(retry=TWICE)
async def wire(run: Run) -> str:
    try:
        receipt = await run.step("send", do, "send", at_most_once=True, failures=(Declined,))
    except StepFailed:
        return "declined"
    await run.step("save", do, "save")
    return receipt


@workflow(retry=TWICE)
async def checked_wire(run: Run) -> str:
    try:
        receipt = await run.step("send", do, "send", at_most_once=True)
    except OutcomeUnknown:
        receipt = await run.step("ask the bank", do, "ask the bank")
    await run.sleep("settle", timedelta(seconds=10))
    return receipt


SUPPLY = Move(lambda stage: stage.store.checkpointer.supply(wire.id(1), "send", "by hand"), 30)

SCRIPTS = [
    started(counted),
    started(counted).flaky("render"),
    started(counted).killed("render"),
    started(counted).killed("render").down("render").retried(revive=retry_despite_loss),
    started(counted).killed("render").cancelled("render"),
    started(only_attempt).killed("render"),
    started(wire),
    started(wire).refusing("send"),
    started(wire).flaky("send").retried(),
    started(wire).cancelled("send"),
    started(wire).killed("send").with_moves("supplied", SUPPLY).retried(),
    started(wire).killed("send").cancelled(OPERATOR),
    started(checked_wire).killed("send"),
]
