"""Recoveries that change the workers: their code, their settings or their queues."""

from conformance.scenarios.stories.library.schedules import declare, remove
from conformance.scenarios.stories.library.shared import ONCE, order, shipment
from conformance.scenarios.stories.stage import (
    DEFAULT_QUEUE,
    FAILED,
    SECOND_QUEUE,
    Stage,
)
from conformance.scenarios.stories.story import (
    ANY_STORE,
    ONE_STORE,
    Setup,
    recovery,
    served,
)
from conformance.scenarios.stories.world import beat, world
from durable_core import GiveUp, JsonCodec, SizeLimits
from durable_flow import workflow
from durable_flow.runtime import Run, revive, signal


@served
@workflow
async def reader(run: Run) -> int:
    (message,) = await run.receive("mail", int, after=None)
    return message.value


@workflow(name="reader")
async def wider_reader(run: Run) -> int | str:
    (message,) = await run.receive("mail", int | str, after=None)
    return message.value


@recovery(ANY_STORE)
async def widen_a_type_and_revive(stage: Stage):
    with stage.arranging():
        await stage.deploy(retry=ONCE)
        await reader.start(stage.store, 1)
        await stage.store.deliver("reader/1", "seven")
        await stage.ends("reader/1", FAILED)
    await stage.deploy(wider_reader)
    await revive(stage.store, "reader/1")
    await stage.ends("reader/1", "seven")


@workflow(name="shipment")
async def broken_shipment(run: Run, waits: bool) -> str:
    raise GiveUp("this release has a bug")


@recovery((*ANY_STORE, Setup.QUEUES))
async def roll_back_and_revive(stage: Stage):
    with stage.arranging():
        await stage.deploy(broken_shipment)
        await order.start(stage.store, 1, False)
        await stage.all_end()
    await stage.deploy(shipment)
    await revive(stage.store, "order/1")
    await stage.ends("order/1", "shipped")


class CodecWithoutKey:
    """Cannot read the records that contain a text."""

    def __init__(self, text: str) -> None:
        self._codec, self._text = JsonCodec(), text

    def encode(self, value):
        return self._codec.encode(value)

    def decode(self, encoded):
        if self._text in str(encoded):
            raise ValueError("this worker lacks the key")
        return self._codec.decode(encoded)


@recovery(ANY_STORE)
async def fix_the_codec_and_revive_the_child(stage: Stage):
    with stage.arranging():
        await order.start(stage.store, 1, True)
        await stage.happens("ship")
        await stage.suspends("shipment/1")
        await stage.deploy(codec=CodecWithoutKey("order/1"), retry=ONCE)
        await signal(stage.store, "shipment/1", "go", True)
        await stage.ends("shipment/1", FAILED)
    await stage.deploy()
    await revive(stage.store, "shipment/1", force=True)
    await stage.ends("order/1", "shipped")


@recovery(ONE_STORE)
async def revive_failed_schedule(stage: Stage):
    with stage.arranging():
        await declare(stage, "secret")
        await stage.deploy(codec=CodecWithoutKey("secret"), retry=ONCE)
        await stage.ends("schedule:report", FAILED)
    await stage.deploy()
    await revive(stage.store, "schedule:report")
    await stage.happens("secret", world.done.count("secret") + 1)
    await remove(stage)


@recovery(ONE_STORE)
async def raise_a_size_limit_and_revive(stage: Stage):
    with stage.arranging():
        await stage.deploy(limits=SizeLimits(records=1))
        await order.start(stage.store, 1, False)
        await stage.ends("order/1", FAILED)
    await stage.deploy()
    await revive(stage.store, "order/1")
    await stage.ends("order/1", "shipped")


@workflow
async def novelty(run: Run) -> str:
    return "known"


@recovery(ANY_STORE)
async def deploy_a_missing_function(stage: Stage):
    with stage.arranging():
        await novelty.start(stage.store, 1)
        await beat()
    await stage.deploy(novelty)
    await stage.ends("novelty/1", "known")


@recovery(ONE_STORE)
async def start_a_worker_for_the_queue(stage: Stage):
    world.child_queue = SECOND_QUEUE
    await order.start(stage.store, 1, False)
    await beat()
    await stage.start_workers(SECOND_QUEUE)
    await stage.ends("order/1", "shipped")


@recovery((*ONE_STORE, Setup.QUEUES))
async def resume_a_paused_queue(stage: Stage):
    queue = world.child_queue or DEFAULT_QUEUE
    await order.start(stage.store, 1, False)
    await stage.store.pause_queue(queue)
    await beat()
    await stage.store.resume_queue(queue)
    await stage.ends("order/1", "shipped")
