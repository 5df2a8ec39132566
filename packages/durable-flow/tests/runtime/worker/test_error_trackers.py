"""Failures reach the application's logging configuration and its error tracker."""

import asyncio
import logging
import logging.config
import pickle
import zlib
from base64 import b64decode, b64encode
from contextlib import contextmanager, nullcontext, suppress
from contextvars import ContextVar
from datetime import timedelta

import pytest
import sentry_sdk
from sentry_sdk.integrations.asyncio import patch_asyncio
from tracking import functions_in, sentry

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Retry
from durable_core.codec import JsonCodec
from durable_core.errors import StepFailed
from durable_flow.runtime import Run, Worker, result, start
from durable_flow.runtime.execution import step_context

HOUR = timedelta(hours=1)


def decline(card: str) -> None:
    raise ConnectionError(f"no answer for {card}")


async def payment(run: Run) -> None:
    await run.step("charge", decline, await run.input(str))


async def patient_payment(run: Run) -> None:
    await run.step("charge", decline, await run.input(str), retry=Retry(attempts=3))


async def fail(body, *, workflows=1, attempts=1, codec=None, **options):
    clock = ManualClock()
    store = MemoryDurable(clock=clock, codec=codec)
    for number in range(workflows):
        await start(store, f"payment/{number}", "".join(["hunter", "2"]))
    for _ in range(3):
        await Worker(store, retry=Retry(attempts=attempts), **options).settle({"payment": body})
        clock.advance(HOUR)
    assert isinstance(await result(store, "payment/0"), Failed)


async def test_each_failed_workflow_has_its_traceback(caplog):
    """RUN-WORK-TRACKER: not only the first of its kind, which alone is printed."""
    with sentry(event_level=logging.ERROR) as events:
        await fail(payment, workflows=3, attempts=2)
    assert [functions_in(event) >= {"payment", "decline"} for event in events] == [True] * 3
    assert {event["extra"]["durable_workflow"] for event in events} == {
        f"payment/{number}" for number in range(3)
    }
    assert caplog.text.count("Traceback") <= 1
    assert "\n\n" not in caplog.text
    assert type(pickle.loads(pickle.dumps(caplog.records[-1].exc_text))) is str


@pytest.mark.parametrize(
    ("body", "attempts", "levels"),
    [
        (payment, 3, ["warning", "warning", "error"]),
        (patient_payment, 1, ["warning", "warning", "error"]),
    ],
)
async def test_every_failed_attempt_can_be_reported(body, attempts, levels):
    """RUN-WORK-TRACKER, RUN-WORK-ONE-REPORT: of a workflow, and of a step with `retry`."""
    with sentry(event_level=logging.WARNING) as events:
        await fail(body, attempts=attempts)
    assert [event["level"] for event in events] == levels
    assert all("decline" in functions_in(event) for event in events[:3])


async def test_a_failure_is_not_located_in_the_tracker(caplog):
    """Sentry wraps each task, and the library's own error has no other line."""

    def parse(run: Run):
        return run.input(int)

    with sentry(event_level=logging.ERROR):
        patch_asyncio()
        await fail(parse)
    assert "NotParsed" in caplog.messages[-1]
    assert ".py:" not in caplog.messages[-1]


request = ContextVar("request", default=None)


def bind_and_fail(user: str) -> None:
    if user != "anonymous":
        sentry_sdk.set_user({"id": user})
        sentry_sdk.add_breadcrumb(message=user)
        request.set(user)
    if user != "succeeds":
        raise TimeoutError  # which asyncio copies on its way out of a thread


async def bind_and_fail_async(user: str) -> None:
    await asyncio.sleep(0)
    bind_and_fail(user)


@contextmanager
def resetting():
    token = request.set(None)
    try:
        with sentry_sdk.isolation_scope():
            yield
    finally:
        request.reset(token)


@pytest.mark.parametrize("function", [bind_and_fail, bind_and_fail_async])
@pytest.mark.parametrize("retry", [None, Retry(attempts=2)], ids=["by the worker", "by itself"])
@pytest.mark.parametrize("around", [nullcontext, resetting])
@pytest.mark.parametrize("log_messages", [True, False])
async def test_a_failure_has_only_what_its_own_attempt_has_bound(
    function, retry, around, log_messages
):
    """RUN-WORK-BOUND, RUN-STEP-FLASK"""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)

    async def body(run: Run) -> None:
        await run.step("bind", function, await run.input(str), retry=retry)

    def add_request(event, _hint):
        return event | {"transaction": request.get()}

    for user in ("succeeds", "ada", "anonymous", "bob"):
        await start(store, f"body/{user}", user)
    with sentry(event_level=logging.WARNING) as events, step_context(around):
        sentry_sdk.get_current_scope().add_event_processor(add_request)
        worker = Worker(store, retry=Retry(attempts=2), log_messages=log_messages)
        for _ in range(2):
            await worker.settle({"body": body})
            clock.advance(HOUR)
    assert len(events) == 6
    for event in events:
        user = event["extra"]["durable_workflow"].removeprefix("body/").replace("anonymous", "")
        crumbs = [one["message"] for one in event["breadcrumbs"]["values"] if "level" not in one]
        assert event.get("user", {}).get("id", "") == (event["transaction"] or "") == user
        assert "".join(crumbs) == user


@pytest.mark.parametrize("fails", [False, True])
async def test_what_a_workflow_function_binds_is_on_no_report_of_another(fails):
    """RUN-WORK-BOUND"""
    store = MemoryDurable()

    async def greeting(_run: Run) -> None:
        sentry_sdk.set_user({"id": "ada"})
        if fails:
            raise OSError

    await start(store, "greeting/1")
    with sentry_sdk.isolation_scope(), sentry(event_level=logging.ERROR) as events:
        worker = Worker(store, retry=Retry(attempts=1))
        await worker.settle({"greeting": greeting})
        await start(store, "payment/1", "card")
        await worker.settle({"payment": payment})
    assert [event.get("user") for event in events] == [{"id": "ada"}] * fails + [None]


@pytest.mark.parametrize("is_in_span", [False, True])
async def test_events_name_their_workflow_and_share_nothing_with_others(is_in_span):
    """RUN-WORK-SENTRY: also the application's own, and in a worker that a span surrounds."""

    def render() -> None:
        sentry_sdk.capture_message("low on space")
        raise OSError

    async def body(run: Run) -> None:
        await run.step("render", render)

    with sentry_sdk.isolation_scope(), sentry(event_level=logging.ERROR) as events:
        sentry_sdk.add_breadcrumb(message="settings are loaded")
        sentry_sdk.set_tag("region", "eu")
        with sentry_sdk.start_span(name="command") if is_in_span else nullcontext():
            await fail(body, workflows=2)
    traces = {
        (one["tags"]["durable_workflow"], one["contexts"]["trace"]["trace_id"]) for one in events
    }
    assert len(events) == 4
    assert sorted(workflow for workflow, _ in traces) == ["payment/0", "payment/1"]
    assert len({trace for _, trace in traces}) == 2
    for event in events:
        assert event["transaction"] == event["tags"]["durable_name"] == "payment"
        assert event["tags"]["region"] == "eu"
        assert "settings are loaded" not in repr(event["breadcrumbs"])


async def test_the_timeout_error_of_a_thread_has_its_traceback():
    def fetch() -> None:
        raise TimeoutError("timed out")  # as a socket does

    async def body(run: Run) -> None:
        await run.step("fetch", fetch)

    with sentry(event_level=logging.ERROR) as events:
        await fail(body)
    assert "fetch" in functions_in(events[0])


async def test_a_last_attempt_that_the_workflow_survives_is_reported_by_itself():
    """RUN-WORK-ONE-REPORT, RUN-WORK-BOUND: and a later failure has nothing of it."""

    async def body(run: Run) -> None:
        with suppress(StepFailed):
            await run.step("bind", bind_and_fail, "ada", retry=Retry(attempts=1))
        raise LookupError

    with sentry(event_level=logging.WARNING) as events:
        await fail(body)
    assert [(event["level"], event.get("user")) for event in events] == [
        ("warning", {"id": "ada"}),
        ("error", None),
    ]


async def test_a_last_attempt_is_logged_while_its_pass_goes_on(caplog, monkeypatch):
    """RUN-WORK-ONE-REPORT"""
    monkeypatch.setattr("durable_flow.runtime.worker._failures.failure_log._PATIENCE", 0)

    async def wait_for_log() -> None:
        async with asyncio.timeout(20):
            while not caplog.messages:  # noqa: ASYNC110
                await asyncio.sleep(0)

    async def body(run: Run) -> None:
        try:
            await run.step("charge", decline, "card", retry=Retry(attempts=1))
        finally:
            await run.step("cleanup", wait_for_log)

    await fail(body)
    assert [record.levelname for record in caplog.records] == ["WARNING", "ERROR"]


async def test_an_exception_that_is_false_is_reported_once(caplog):
    """RUN-WORK-ONE-REPORT"""

    class NoRows(Exception):
        def __len__(self):
            return 0

    async def select() -> None:
        raise NoRows

    async def body(run: Run) -> None:
        await run.step("select", select, retry=Retry(attempts=1))

    await fail(body)
    assert [record.levelname for record in caplog.records] == ["ERROR"]


class Scrambling:
    def encode(self, value):
        return b64encode(zlib.compress(JsonCodec().encode(value).encode())).decode()

    def decode(self, encoded):
        return JsonCodec().decode(zlib.decompress(b64decode(encoded)).decode())


@pytest.mark.parametrize("options", [{"codec": Scrambling()}, {"log_messages": False}])
@pytest.mark.parametrize("body", [payment, patient_payment])
async def test_what_is_hidden_from_the_log_is_hidden_from_the_tracker(body, options):
    """RUN-WORK-TRACKER: an exception has a message, and its frames have variables."""
    with sentry(event_level=logging.WARNING) as events:
        await fail(body, attempts=2, **options)
    assert events
    assert not any("exception" in event for event in events)
    assert "hunter2" not in repr(events)


@pytest.fixture
def _loggers_restored():
    loggers = [
        one for one in logging.root.manager.loggerDict.values() if isinstance(one, logging.Logger)
    ]
    before = [one.disabled for one in loggers]
    yield
    for logger, was_disabled in zip(loggers, before, strict=True):
        logger.disabled = was_disabled


@pytest.mark.usefixtures("_loggers_restored")
@pytest.mark.parametrize("when", ["before the worker", "in a step"])
async def test_dictconfig_does_not_silence_the_worker(caplog, when):
    """RUN-WORK-TRACKER: the loggers of others stay disabled."""
    other = logging.getLogger("somebody else")

    def configure() -> None:
        logging.config.dictConfig({"version": 1})

    async def body(run: Run) -> None:
        if when == "in a step":
            await run.step("configure", configure)
        await payment(run)

    if when == "before the worker":
        configure()
    await fail(body)
    assert "payment/0: attempt 1 failed" in caplog.text
    assert other.disabled


@pytest.mark.usefixtures("_loggers_restored")
async def test_a_logger_that_was_disabled_by_name_stays_so(caplog):
    """RUN-WORK-TRACKER: that is the application's decision."""
    logging.getLogger("durable_core").disabled = True
    await fail(payment)
    assert caplog.records == []
