"""The setting `SCHEDULES`, through deploys that switch an entry off, or remove it."""

import shlex
from datetime import datetime, timedelta

import pytest
from django.core import checks
from django.core.management import call_command
from pasting import each_awkward_name, pasted

from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.django import client, job
from durable_flow.django._schedules import apply_schedules
from durable_flow.django.testing import InMemoryWorker
from durable_flow.runtime import Run, Worker, status
from durable_flow.schedule import pause
from durable_flow.schedule._declaring import apply_plan
from durable_flow.schedule._plan import Plan

pytestmark = pytest.mark.django_db


@job(name="purge")
def purge(): ...


@job(name="digest", cron="@daily")
def digest(): ...


@job(name="close_day")
def close_day(due: datetime | None = None): ...


@workflow
async def bill(run: Run, hour: datetime) -> None: ...


@pytest.fixture
def deploy(settings, caplog):
    """Starts a worker with these schedules, and returns its warnings."""

    def deploy(schedules, queue=None):
        settings.DURABLE = {"SCHEDULES": schedules}
        caplog.clear()
        functions = [purge.workflow, close_day.workflow, bill]
        client.call(lambda store: apply_schedules(store, queue, functions))
        client.call(lambda store: Worker(store).settle([purge, digest]))
        return caplog.messages

    with InMemoryWorker():
        yield deploy


def names():
    return [one.name for one in client.schedules()]


def test_an_entry_has_a_jitter(deploy):
    deploy({"purge": {"cron": "@yearly", "jitter": timedelta(hours=1)}})
    assert client.schedules()[0].jitter == timedelta(hours=1)
    with pytest.raises(Misconfigured, match=r"\['purge'\]: schedule:purge has jitter=60"):
        deploy({"purge": {"cron": "@yearly", "jitter": 60}})


def test_a_schedule_follows_the_queue_of_the_project(deploy, settings):
    deploy({"purge": "@yearly"})
    settings.DURABLE = {"SCHEDULES": {"purge": "@yearly"}, "OPTIONS": {"queue": "shop"}}
    client.call(lambda store: apply_schedules(store.in_queue("shop"), "shop"))
    listed = client.call(lambda store: status(store.in_queue("shop"), "schedule:purge"))
    assert listed.other_queue == ""


@pytest.mark.parametrize("rest", [{}, {"cron": "@yearly"}, {"cron": "disable"}])
def test_an_entry_can_be_switched_off_and_on(deploy, rest):
    client.schedule(purge, "@yearly")  # without the mark of the settings
    off = {"purge": {"enabled": False, **rest}}
    assert (deploy(off, queue="other"), names()) == ([], ["purge"])
    (warning,) = deploy(off)
    assert warning.startswith("schedule:purge is deleted")
    assert (deploy(off), names()) == ([], [])
    assert deploy({"purge": {"enabled": True, "cron": "@yearly"}}) == []
    assert client.schedules()[0].next_run is not None


def test_a_removed_entry_keeps_running_until_the_command_of_the_warning(deploy):
    name = 'purge/o\'brien "$HOME"'
    client.schedule(purge, "@yearly", key="by hand")
    assert deploy({name: "@yearly", "purge": "@yearly"}) == []
    assert deploy({}, queue="other") == []
    (warning,) = deploy({"purge": "@yearly"})
    assert f"schedule:{name} is no longer in DURABLE['SCHEDULES'], and keeps running" in warning
    assert [one.next_run is not None for one in client.schedules()] == [True] * 3
    call_command(*shlex.split(warning.partition("python manage.py")[2]))
    assert names() == ["purge", "purge/by hand"]
    client.call(lambda store: pause(store, purge))
    (warning,) = deploy({})
    assert "schedule:purge is no longer in DURABLE['SCHEDULES'], and stays paused" in warning


@each_awkward_name
def test_the_command_of_the_warning_can_be_pasted_for_any_name(deploy, name):
    deploy({f"purge/{name}": "@yearly"})
    (warning,) = deploy({})
    _, *arguments = pasted(warning.partition("delete it: ")[2])
    call_command(*arguments)
    assert names() == []


@pytest.mark.parametrize("queue", ["other", None])
def test_the_runs_follow_the_options_of_an_entry_through_a_deploy(deploy, queue):
    entry = {"cron": "@yearly", "tags": {"team": 7}, "deadline": timedelta(hours=1)}
    assert deploy({"purge": {**entry, "queue": "first"}}) == []
    assert deploy({"purge": {**entry, "queue": queue}}) == []
    run = client.trigger(purge)
    (warning,) = deploy({})
    assert "is no longer in DURABLE['SCHEDULES']" in warning
    assert (client.status(run).other_queue, client.tags_of(run)) == (queue or "", {"team": "7"})
    assert client.schedules()[0].deadline == timedelta(hours=1)


def test_the_cron_of_a_job_takes_over_from_an_entry(deploy):
    plan = Plan("@yearly", "UTC", "last", is_of_settings=True)
    client.call(lambda store: apply_plan(store, "digest", plan))
    assert deploy({}) == []
    assert names() == ["digest"]


@pytest.mark.parametrize("entry", ["@yearly", {"enabled": False}])
def test_an_entry_for_a_periodic_job_is_refused(deploy, entry):
    with pytest.raises(Misconfigured, match="remove the entry, or cron= or every= from the job"):
        deploy({"purge": "@yearly", "digest": entry})
    assert names() == []


@pytest.mark.parametrize("name", ["bill", "bill/acme"])
@pytest.mark.parametrize("queue", [None, "other"])
def test_a_workflow_that_takes_its_due_time_needs_missed(deploy, name, queue):
    with pytest.raises(Misconfigured, match=f"schedule:{name} needs missed="):
        deploy({"purge": "@yearly", name: "@hourly"}, queue)
    assert names() == []
    deploy({name: {"cron": "@hourly", "missed": "each"}})
    assert [one.missed for one in client.schedules()] == ["each"]


def test_a_job_that_waits_for_its_due_time_is_refused(deploy):
    with pytest.raises(Misconfigured, match="job close_day has a parameter `due`"):
        deploy({"purge": "@yearly", "close_day": "@daily"})
    assert names() == []
    deploy({"close_day": {"enabled": False}})
    deploy({"close_day": {"cron": "@daily", "input": {"due": None}}})
    assert names() == ["close_day"]


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ({"cron": "@daily", "enabled": "0"}, "['enabled'] is '0': write True or False"),
        ({"cron": "@daily", "deadline": 60}, "['purge']: schedule:purge has deadline=60"),
        ("*/90 * * * *", "*/90 means the same as 0"),
        ({"enabled": True}, "it needs 'cron'"),
        ({"enabled": False, "corn": "@daily"}, "has the keys"),
        ("61 * * * *", "['purge']: schedule:purge is refused"),
        ({"cron": "@daily", "timezone": "UTC"}, "it needs 'cron', and takes"),
        ({"every": 90}, "write every=timedelta(seconds=90)"),
    ],
)
def test_the_checks_refuse_a_wrong_entry(settings, entry, message):
    settings.DURABLE = {"SCHEDULES": {"purge": entry}}
    (error,) = [one for one in checks.run_checks() if one.id == "durable.E002"]
    assert message in error.msg


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("DURABLE", {"OPTIONS": "schema=flows"}, "DURABLE['OPTIONS'] is a str"),
        ("DURABLE_URL", "redis://cache", "DURABLE_URL has no effect"),
    ],
)
def test_the_checks_refuse_a_setting_that_would_be_ignored(settings, name, value, message):
    setattr(settings, name, value)
    (error,) = [one for one in checks.run_checks() if one.id == "durable.E001"]
    assert message in error.msg


@pytest.mark.parametrize("durable", [{"URL": "redis://cache"}, {"URL": ""}, {"EAGER": True}, {}])
def test_twin_the_url_may_come_from_a_setting_of_the_project(settings, durable):
    settings.DURABLE_URL = "redis://cache"
    settings.DURABLE = durable
    assert "durable.E001" not in [one.id for one in checks.run_checks()]


def test_the_workers_that_remain_decide_whether_an_entry_is_on(deploy, settings):
    def start_worker(entry):
        settings.DURABLE = {"SCHEDULES": {"purge": entry}}
        (declared,) = client.call(lambda store: apply_schedules(store, None))
        return lambda: client.call(lambda _: declared.mend())

    mend_as_on = start_worker("@yearly")
    mend_as_off = start_worker({"enabled": False})
    assert names() == []
    mend_as_on()
    assert names() == ["purge"]
    mend_as_off()
    assert names() == []


def test_a_paused_entry_that_is_switched_off_stays_paused(deploy):
    deploy({"purge": "@yearly"})
    client.pause_schedule(purge)
    (warning,) = deploy({"purge": {"enabled": False}})
    assert "is not deleted" in warning
    assert [one.paused for one in client.schedules()] == [True]
