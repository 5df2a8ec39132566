"""The rules for the function of a step whose writes commit with the step's record.

[RUN-STEP-TRANSACTIONAL-ALONE] No record makes the next attempt of a transactional step skip
    rolled-back writes. The step's checkpoints last only for the attempt. A call of the run from
    inside the step is a separate commit, and is refused where the step has the store's only write
    lock. An inner step that was given the transaction is not replayed after a rollback, but
    refused.
"""

from contextvars import ContextVar
from dataclasses import dataclass, field

from durable_core.engines.failures import log
from durable_core.errors import Misconfigured
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._introspection.references import refers_to


@dataclass(slots=True)
class StepTransaction:
    """One attempt of a transactional step.

    `checkpoints` has the last checkpoint, if any. `connection` is set while the step function runs.
    """

    workflow: str
    key: str
    has_write_lock: bool
    connection: object = None
    checkpoints: list[object] = field(default_factory=list[object])

    def _is_open_in(self, workflow: str) -> bool:
        """Returns whether the function is running, as a step of this workflow."""
        return self.workflow == workflow and self.connection is not None

    def refuse_call_under_lock(self, workflow: str, key: str) -> None:
        """Refuses a call of the run whose record would wait for the step that makes it.

            @transactional(sessions)  # on SQLite, which has one write lock
            async def insert(session):
                await run.now("at")  # needs that lock for its record

        Test: `test_a_call_of_the_run_under_the_write_lock_is_refused`.
        """
        if self._is_open_in(workflow) and self.has_write_lock:
            raise Misconfigured(
                f"step {self.key!r} of workflow {workflow!r} made the call {key!r} of the run "
                "inside its transaction, which holds the store's write lock: make it in the "
                "workflow function"
            )

    def check_replayed_step(self, workflow: str, key: str, function: object, args: object) -> None:
        """Checks an inner step that has a record, and so ran in an attempt that was rolled back.

            @transactional(sessions)
            async def outer(session):
                await run.step("inner", insert, session)  # its record is a commit of its own
                await notify()  # fails once, which rolls the row back

        The next attempt would replay "inner", and commit without the row.
        Test: `test_an_inner_step_does_not_skip_writes_that_were_rolled_back`.
        """
        if not self._is_open_in(workflow):
            return
        if refers_to((function, args), self.connection):
            raise Misconfigured(
                f"step {key!r} of workflow {workflow!r} was given the transaction of step "
                f"{self.key!r}, which was rolled back, so its record would skip writes that are "
                "lost: call its function directly instead of through the run"
            )
        log.warning(
            "%s: step %r keeps its result although step %r around it was rolled back: if it "
            "writes in that transaction, call its function directly instead of through the run",
            workflow,
            key,
            self.key,
        )


attempted: ContextVar[StepTransaction | None] = ContextVar("durable_transaction", default=None)


def transaction_of(workflow: str) -> StepTransaction | None:
    """Returns the attempt, if the caller is a transactional step of the workflow."""
    found = attempted.get()
    if found is None or (found.workflow, found.key) != (workflow, scope.get()):
        return None
    return found
