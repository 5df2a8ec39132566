"""What the workflows of a family call.

The rules know three services. "charge" must be followed by "ship" or "refund". "refund" undoes each
"ship", and "refund a" only "ship a". Any other name is an effect that must not happen twice.
"""

from conformance.scenarios.operators.family import ROOT
from conformance.scenarios.operators.fates import DIES, DOWN, GIVES_UP, SLOW, WORKS
from conformance.scenarios.operators.stage import Stage
from conformance.scenarios.operators.world import Attempt, kind_of
from durable_core import GiveUp


class Declined(Exception):
    pass


def step(run, service: str, **options):
    """Calls a service in a step of the same name. The options are those of `run.step`."""
    counts_lost = "retry" in options and options["retry"].count_lost
    is_counted = counts_lost or options.get("at_most_once", False)
    return run.step(service, call, run.workflow, service, is_counted, **options)


async def call(workflow: str, service: str, is_counted: bool = False) -> None:
    stage, attempt = Stage.current, Attempt(workflow, service)
    world = stage.world
    await stage.halt_if_dead()
    stage.attempts.append(attempt)
    world.failing.add(attempt)
    world.in_doubt.discard(service)
    if is_counted:
        world.counted.append(service)

    fate = stage.fates.choose(service, stage.family.fates.get(kind_of(service), WORKS))
    if fate is DOWN:
        raise Declined(service)
    if fate is GIVES_UP:
        raise GiveUp(service)
    if fate is SLOW:
        await stage.hold_step()
    world.done.append(service)
    if fate is DIES:
        stage.kill_worker()
        await stage.halt_if_dead()
    world.failing.discard(attempt)


def mistake() -> None:
    """Is a bug in the root's workflow function, until a deploy fixes it."""
    stage = Stage.current
    if not stage.world.is_fixed:
        stage.attempts.append(Attempt(ROOT, "code"))
        if stage.fates.choose("code", DOWN) is DOWN:
            raise TypeError("a mistake")
        stage.world.is_fixed = True
