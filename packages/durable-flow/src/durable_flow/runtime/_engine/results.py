"""Reads what another workflow has returned or replied."""

from collections.abc import Generator

from durable_core import keys
from durable_core.engines.values import ANY, metadata_of
from durable_core.errors import NotParsed
from durable_core.frozen import contextmanager
from durable_core.parsing import Parser, parsed
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime.history._children import why_not_stored


@contextmanager
def reading_result(replay: Replay, stored: object) -> Generator[None]:
    """Fails the pass if another workflow's result cannot be read without losing a part of it.

        try:
            await run.child("pay", pay, 1)  # has paid, and has returned a subclass
        except Exception:
            await run.step("refund", refund)  # must not follow from an annotation

    The workflow cannot catch this `NotParsed`, or it might take it for a failure. A cancelled
    workflow does get the error, because it must be able to reach its cleanup.
    Test: `test_a_caller_cannot_take_the_refusal_for_a_failure`.
    """
    try:
        yield
    except NotParsed as refused:
        replay.admission.note_misfit(refused)
        is_refused = "refusal" in metadata_of(stored) or why_not_stored(stored) is not None
        if is_refused and keys.CANCEL not in replay.records:
            replay.order.abort(refused)
            replay.calls.state.raise_if_over()
        raise


def read_child_result[T](replay: Replay, key: str, returns: Parser[T], stored: object) -> T:
    """Parses a child's result.

    A job may have finished without storing its result. Only `object` or `Any` accepts that.
    """
    with reading_result(replay, stored):
        if (reason := why_not_stored(stored)) is not None and returns not in (object, ANY):
            reason = f"the job has finished, but its result is not stored: {reason}"
            advice = "To go on without that result, give this call returns=object"
            raise NotParsed(replay.workflow, key, "no result", reason, advice=advice)
        return parsed(replay.workflow, key, returns, stored)
