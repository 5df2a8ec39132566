"""The leaves of a program that use a job: as a step, and as a workflow of its own."""

from conformance.scenarios.programs import steps
from conformance.scenarios.programs.play import ONE_AT_A_TIME, QUICKLY, Play
from conformance.scenarios.programs.program import Node
from conformance.scenarios.programs.world import Call, Visit, World
from durable_flow.blocking import BlockingClient

JOB = "job"
_declare = BlockingClient("memory://").job  # it is never opened: the programs start the jobs
_work = _declare(steps.work)


def job_of(world: World):
    """Returns the workflow of a job that is retried once, under the limit of the steps."""

    @_declare(name=JOB, retry=QUICKLY, limit=lambda call: ONE_AT_A_TIME)
    async def fail_once(call: Call) -> list[str]:
        return await steps.fail_once(Visit(world, call, (), is_forbidden=False))

    return fail_once.workflow


async def job_as_step(play: Play, node: Node):
    return await play.step(node.name, _work)


async def job(play: Play, node: Node):
    call = Call(f"the job of {play.call(node.name)}", 0, node.name)
    workflow = play.run.child_id(JOB, node.name)
    options = play.child_options(node)
    value = await play.run.child(node.name, workflow, {"call": call}, returns=list, **options)
    play.world.settled.add(call)
    return value
