"""The leaf of a program that waits for a workflow which is not its child."""

from conformance.scenarios.programs.jobs import JOB
from conformance.scenarios.programs.play import Play
from conformance.scenarios.programs.program import Node
from conformance.scenarios.programs.world import Call
from durable_core import Finished
from durable_flow.runtime import start
from durable_flow.waiting import result_of


async def awaited_job(play: Play, node: Node):
    call = Call(f"the job of {play.call(node.name)}", 0, node.name)

    async def enqueue(workflow: str) -> str:
        await start(play.world.store, workflow, {"call": call})
        return workflow

    workflow = await play.run.step(f"{node.name} start", enqueue, play.run.child_id(JOB, node.name))
    ended = await result_of(play.real_run, node.name, workflow, list)
    play.world.expect(isinstance(ended, Finished), "a job's result does not arrive", ended)
    play.world.settled.add(call)
    return ended.value
