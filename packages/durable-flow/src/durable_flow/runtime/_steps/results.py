"""Records the result of a step, whose function may be a mock. [RUN-VALUE-MOCK]"""

from collections.abc import Awaitable
from datetime import timedelta

from durable_core.codec import as_sent
from durable_core.contract import Recorded
from durable_core.engines.steps import Destination, plain_form_in, record_result, record_typed
from durable_core.parsing import as_declared
from durable_flow.runtime._values.mocks import MockParser, is_placeholder


def record_step_result(
    records: Destination, key: str, value: object, parse: object, took: timedelta
) -> Awaitable[Recorded]:
    """Like `record_result`, but also accepts the result of a mock."""
    if type(parse) is MockParser:
        return _record_mocked(records, key, value, parse, took)
    return record_result(records, key, value, parse, took)


async def _record_mocked(
    records: Destination, key: str, value: object, parse: MockParser, took: timedelta
) -> Recorded:
    """Records the result of a step function that is a mock.

        with mock.patch("shop.charge"):  # with no `return_value`
            await run.step("charge", shop.charge, order)

    The mock returns another mock, which cannot be stored, so the result is `None`.
    Test: `test_a_mock_without_a_return_value_returns_none`.
    """
    if is_placeholder(value):
        return await records.record(key, None, took)
    workflow = records.claim.holder.workflow
    is_untyped = parse.parse is object
    converted = as_sent(records.checkpointer, value) if is_untyped else as_declared(parse, value)
    parse.remember(value, plain_form_in(records.checkpointer, workflow, key, converted))
    return await record_typed(records, key, value, converted, parse, took)
