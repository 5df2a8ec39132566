"""`on` and `give_up_after` for a job, in a worker and in eager mode, and in a `def` workflow."""

from contextlib import nullcontext
from datetime import timedelta

import pytest

from durable_conformance.testing import crash_everywhere
from durable_core import Failed, Retry, StepFailed
from durable_flow import checkpoint, last_checkpoint, workflow
from durable_flow.blocking import BlockingRun

ON_OS = Retry(attempts=5, on=(OSError,))


def test_a_job_is_retried_until_another_exception_comes(either):
    errors = [ConnectionError(), ValueError("bad file"), OSError()]

    @either.declare(retry=ON_OS)
    def fetch():
        raise errors.pop(0)

    with pytest.raises(ValueError) if either.is_eager else nullcontext():
        handle = fetch.delay()
        for _ in range(3):
            either.settle(fetch, after=timedelta(hours=1))
        assert isinstance(handle.result(), Failed)
        assert "bad file" in handle.result().reason
    assert len(errors) == 1


def test_a_checkpoint_of_another_type_uses_up_the_attempts_of_a_job(bench):
    """RUN-CHECKPOINT-TYPE"""
    calls = []

    @bench.declare(retry=Retry(attempts=4))
    def export():
        calls.append(None)
        if len(calls) == 1:
            checkpoint("page 7")
            raise ConnectionError
        last_checkpoint(int, 0)

    handle = export.delay()
    for _ in range(4):
        bench.settle(export, after=timedelta(hours=1))
    assert "NotParsed" in handle.result().reason
    assert len(calls) == 4


class Hourly(Retry):
    def delay(self, failures):
        return timedelta(hours=1)


def test_a_job_is_retried_until_its_time_limit(either):
    calls = []

    @either.declare(retry=Hourly(give_up_after=timedelta(hours=3)))
    def post():
        calls.append(None)
        raise ConnectionError

    with pytest.raises(ConnectionError) if either.is_eager else nullcontext():
        handle = post.delay()
        for _ in range(6):
            either.settle(post, after=timedelta(hours=1))
        assert isinstance(handle.result(), Failed)
    assert len(calls) == 4


async def test_a_plain_workflow_gets_the_failure_at_once():
    def parse() -> str:
        raise ValueError

    @workflow
    def read(run: BlockingRun) -> str:
        try:
            return run.step("parse", parse, retry=ON_OS)
        except StepFailed as failed:
            return failed.kind

    survived = await crash_everywhere(read)
    assert survived.value == "ValueError"
    assert [key for key in survived.keys if key.startswith("again:")] == ["again:1:parse"]
