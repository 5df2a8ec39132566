"""The internals that `Run` had as public attributes still work."""

from contextlib import suppress

import pytest

from durable_conformance.passes import Completed
from durable_core import Retry, StepFailed, history
from durable_core.errors import Misconfigured
from probe import Effect


async def test_seen_is_the_last_message_that_was_read(probe):
    entry = await probe.inner.append("w", "hello")

    async def body(run):
        await run.receive("read", str, after=None)
        return run.seen

    assert await probe.advance(body) == Completed(entry.key)


@pytest.mark.parametrize("method", ["record_looks", "end_suspended"])
async def test_empty_looks_are_listed_until_they_are_recorded(probe, method):
    async def body(run):
        await run.pending("look", str, after=None)
        before = list(run.empty_looks)
        await getattr(run, method)()
        return [before, list(run.empty_looks), await probe.keys()]

    assert await probe.advance(body) == Completed([["read:look"], [], ["read:look"]])


async def test_a_call_that_has_not_begun_is_listed_and_refused(probe):
    async def body(run):
        call = run.now("forgotten")
        count = len(run.not_begun)
        with pytest.raises(Misconfigured, match="forgotten"):
            run.refuse_forgotten()
        call.close()
        return count

    assert await probe.advance(body) == Completed(1)


async def test_allow_attempts_begins_a_new_round(probe):
    async def body(run):
        with suppress(StepFailed):
            await run.step("pay", Effect(OSError()), returns=int, retry=Retry(attempts=1))
        assert history.failure_key(await probe.inner.load("w"), "pay") is not None
        await run.allow_attempts()
        return history.failure_key(await probe.inner.load("w"), "pay")

    assert await probe.advance(body) == Completed(None)
