"""`StepTables`: the attempts, checkpoints and policies of a workflow's running steps."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Never, cast

from durable_core import keys
from durable_core.engines.records import idempotency_key
from durable_core.engines.values import is_async_def
from durable_core.errors import ReservedKey
from durable_core.parsing import Parser
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.steps.attempt import StepAttempt
from durable_flow.runtime._engine.steps.step_of_pass import StepOfPass
from durable_flow.runtime._functions.threads import as_async
from durable_flow.runtime._step_options import Options
from durable_flow.runtime._steps.checkpoints import StepCheckpoints
from durable_flow.runtime._steps.transactional import transactional_call
from durable_flow.runtime._steps.transactions import WriteLock, as_transaction
from durable_flow.runtime._steps.wrapping import wrapped
from durable_flow.runtime.hooks._policies import ORDINARY, StepPolicies


class StepTables[E = Never]:
    """The state of running steps. It is the base class of both `Steps` and `HeadStart`."""

    def __init__(self, records: Records[E]) -> None:
        self._records = records
        self._workflow = records.workflow
        self._loop = asyncio.get_running_loop()
        self.policies: StepPolicies = StepPolicies()
        # The current attempt and the checkpoints of each running step, by its key.
        self.attempts: dict[str, StepAttempt] = {}
        self._checkpoints: dict[str, StepCheckpoints] = {}

    def named(self, key: str) -> StepOfPass:
        """Returns the object through which code inside step `key` accesses that step."""
        policy = self.policies.get(key, ORDINARY)
        return StepOfPass(key, self._records, policy, self._loop, self.attempts, self._checkpoints)

    def idempotency_key(self, key: str) -> str:
        """Implements `Run.idempotency_key`."""
        try:
            keys.check_open_key(self._workflow, key)
        except ReservedKey:
            if not self._records.allows_reserved(key):
                raise
        return idempotency_key(self._workflow, key, self._records.life)

    def _bind[*Ts](
        self,
        key: str,
        function: Callable[[*Ts], object],
        args: tuple[*Ts],
        options: Options,
        parse: Parser[object],
    ) -> tuple[Callable[[], Awaitable[object]], WriteLock | None]:
        """Returns a function that runs one attempt, and the write lock that it needs, if any.

        `scope` must already be the step's key, or the function would lack the step contexts.
        """
        if label := self.policies.get(key, ORDINARY).label:
            self._records.stream.labels[key] = label
        write_lock = None
        # An `async def` is never a transactional step, and needs no wrapper.
        if is_async_def(function):
            bound = cast("Callable[[], Awaitable[object]]", partial(function, *args))
        elif (call := transactional_call(function, args)) is not None:
            bound, write_lock = as_transaction(call, self.named(key), parse)
        else:
            bound = partial(as_async(function), *args)
        return wrapped(self._workflow, key, function, options, bound), write_lock
