"""Every application keeps its business rule under crashes, outages, cancellations and deploys.

The slow ones are in several classes, because pytest-xdist gives a whole class to one process.
"""

from operator import attrgetter

import pytest

from conformance.scenarios.applications import approvals, families, fan_outs, resources, sagas
from conformance.scenarios.applications.application import HOUR, Application, Setting
from conformance.scenarios.applications.sweep import APPLICATIONS, Sweep
from conformance.scenarios.applications.world import Fault, Kind, Moment, Phase, service

PAIRS = 20  # in each setting; the nightly run tries all

# A killed worker leaves tasks behind, which may be collected while they wait.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


def each_of(applications):
    return pytest.mark.parametrize("application", applications, ids=attrgetter("name"))


def check(application, pairs):
    sweep = Sweep(application, pairs).run()
    shown = "\n".join(sweep.broken[:10])
    assert not sweep.broken, f"{len(sweep.broken)} of {sweep.trials} runs break a rule:\n{shown}"


def test_a_workflow_that_forgets_its_refund_is_found():
    async def careless(run):
        await run.step("charge", service.charge)
        await run.sleep("packing", HOUR)
        await run.step("ship", service.ship)

    sweep = Sweep(Application(careless, sagas.refunded_unless_shipped, [Setting()]), 0).run()
    assert sweep.broken
    assert all("a cancellation" in description for description in sweep.broken)


def test_a_deploy_during_the_cleanup_keeps_a_step_that_ran_as_the_cancellation_came():
    (application,) = [one for one in APPLICATIONS if one.function is resources.training_that_drains]
    cancellation = Fault(Kind.CANCEL, Moment(0, Phase.RUNNING, "rent"))
    deploy = Fault(Kind.DEPLOY, Moment(4, Phase.WAITING, "drain"), before="rent")
    world = Sweep(application, 0).try_faults(Setting(), [cancellation, deploy], has_cache=False)
    assert deploy.moment in world.moments
    assert list(world.effects) == ["rent", "drain", "give_back"]


def test_a_step_of_a_killed_worker_has_no_effect():
    (application,) = [one for one in APPLICATIONS if one.function is fan_outs.rollout_by_a_pool]
    cancellation = Fault(Kind.CANCEL, Moment(0, Phase.RUNNING, "drain a"))
    crash = Fault(Kind.CRASH, Moment(6, Phase.RUNNING, "restore b"))
    world = Sweep(application, 0).try_faults(Setting(), [cancellation, crash], has_cache=False)
    assert crash.moment in world.moments
    assert world.times["restore b"] == 1


@pytest.mark.slow
class TestCompensations:
    @each_of([*sagas.APPLICATIONS, *families.APPLICATIONS])
    def test_it_keeps_its_rule(self, application):
        check(application, PAIRS)


@pytest.mark.slow
class TestWaits:
    @each_of([*resources.APPLICATIONS, *approvals.APPLICATIONS])
    def test_it_keeps_its_rule(self, application):
        check(application, PAIRS)


@pytest.mark.slow
class TestFanOuts:
    @each_of(fan_outs.APPLICATIONS)
    def test_it_keeps_its_rule(self, application):
        check(application, PAIRS)


@pytest.mark.nightly
@pytest.mark.timeout(1200)
@each_of(APPLICATIONS)
def test_it_keeps_its_rule_under_all_pairs_of_faults(application):
    check(application, None)
