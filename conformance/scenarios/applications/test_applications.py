"""Applications keep their business rules under crashes, outages, cancellations and deploys."""

from dataclasses import replace
from operator import attrgetter

import pytest

from conformance.scenarios.applications import (
    fan_outs,
    resources,
    sagas,
)
from conformance.scenarios.applications.application import HOUR, Application, Pace, Setting, Signal
from conformance.scenarios.applications.branches import NOT_HEARD, do
from conformance.scenarios.applications.sweep import (
    AGENTS,
    APPLICATIONS,
    INTERACTIVE,
    Sweep,
    application_named,
)
from conformance.scenarios.applications.timed_sweep import TimedSweep
from conformance.scenarios.applications.world import Fault, Kind, Moment, Phase, service

PAIRS = 5  # in each setting; this folder's command tries all
TIMINGS = 4  # for each interactive application, and fewer for the others
# One or two of each subject. This folder's command tries each fault on all applications.
UNDER_EACH_FAULT = [
    "order",
    "plain_trip_with_an_exit_stack",
    "training_that_drains",
    "reservation",
    "tour_in_a_task_group",
    "order_with_a_child",
    "order_inside_a_payment",
    # These have a known break when steps take time, so no other test runs them.
    "contract_with_a_background_reminder",
    "order_whose_refund_keeps_failing",
    "purchase_with_a_plan_b",
]
# Those with a known break are left to `conformance/compatibility/try_business_rules.py`.
TIMED = [one for one in (*APPLICATIONS, *INTERACTIVE) if not one.break_when_timed]

# A killed worker leaves tasks behind, which may be collected while they wait.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


def check(application, pairs):
    assert_no_break(Sweep(application, pairs).run())


def assert_no_break(sweep):
    shown = "\n".join(map(str, sweep.breaks[:10]))
    assert not sweep.breaks, f"{len(sweep.breaks)} of {sweep.trials} runs break a rule:\n{shown}"


def test_a_workflow_that_forgets_its_refund_is_found():
    async def careless(run):
        await run.step("charge", service.charge)
        await run.sleep("packing", HOUR)
        await run.step("ship", service.ship)

    sweep = Sweep(Application(careless, sagas.refunded_unless_shipped, [Setting()]), 0).run()
    assert sweep.breaks
    assert all("a cancellation" in str(one) for one in sweep.breaks)


def test_a_workflow_that_listens_too_late_is_found():
    async def deaf(run):
        for number in range(2):
            await do(run, "mail", number)
        await run.awaiting("stop", bool)

    def rule(story):
        assert not story.begun_after("stop")

    application = Application(deaf, rule, [Setting(signals=[Signal(HOUR, "stop")])])
    sweep = TimedSweep(application, 12, further=0).run()
    last_faults = [one.faults[-1] for one in sweep.breaks]
    assert {one.kind for one in last_faults} == {Kind.ARRIVAL}
    assert {one.moment.phase for one in last_faults} >= {Phase.RUNNING, Phase.BACKOFF}


@pytest.mark.xfail(strict=True, reason=NOT_HEARD)
def test_an_abort_stops_a_step_although_a_cancellation_is_pending():
    application = application_named("deployment_with_an_abort_button")
    setting = replace(application.settings[0], pace=Pace.EVEN)
    cancellation = Fault(Kind.CANCEL, Moment(0, Phase.ENDING, "migrate"))
    abort = Fault(Kind.ARRIVAL, Moment(1, Phase.RUNNING, "switch"), signal="abort")
    sweep = Sweep(application, 0)
    sweep.try_faults(setting, [cancellation, abort], has_cache=False)
    assert_no_break(sweep)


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
@pytest.mark.parametrize("name", UNDER_EACH_FAULT)
def test_it_keeps_its_rule_under_faults(name):
    check(application_named(name), PAIRS)


@pytest.mark.slow
@pytest.mark.parametrize("application", TIMED, ids=attrgetter("name"))
def test_it_keeps_its_rule_when_steps_take_time(application):
    timings = TIMINGS if application in INTERACTIVE else TIMINGS // 3
    assert_no_break(TimedSweep(application, timings).run())


@pytest.mark.slow
@pytest.mark.parametrize("name", AGENTS)
def test_an_agent_keeps_its_rule_under_single_faults(name):
    check(application_named(name), 0)
