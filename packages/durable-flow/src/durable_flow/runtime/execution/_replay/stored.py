"""What the store knows of a workflow: its history, and how its last turn has ended."""

import re
from dataclasses import dataclass
from functools import cached_property

from durable_core import keys
from durable_core.contract import Catalog, Checkpointer, Failure, Listed, Wait, Written, offers
from durable_core.history.sealing import Sealer
from durable_flow.runtime.client import status
from durable_flow.runtime.history import OVERDUE_STEP, RUNNING_STEP
from durable_flow.runtime.history._kinds import kind_of
from durable_flow.runtime.history._traces import step_in_trace
from durable_flow.runtime.history.reader._inspection import Inspection


@dataclass(frozen=True)
class Stored:
    """A workflow as it was read. Only a store with a `Catalog` has `listed` and `failure`."""

    workflow: str
    history: dict[str, Written]
    outcome: Written | None = None
    listed: Listed | None = None
    failure: Failure | None = None

    @cached_property
    def records(self) -> dict[str, object]:
        """The values of the history, which lacks the outcome."""
        return {key: written.value for key, written in self.history.items()}

    @property
    def waiting(self) -> tuple[Wait, ...]:
        """The waits of the last pass, which stay listed after a signal. [DUR-PAUSE-SAID]"""
        if self.listed is None or not kind_of(self.records).has_passes:
            return ()
        return self.listed.waiting

    @property
    def is_failing(self) -> bool:
        """Whether the workflow's last turn has failed, even if its next one is due or running."""
        return self.failure is not None

    @property
    def has_failed(self) -> bool:
        """Whether the workflow has failed permanently."""
        return self.listed is not None and self.listed.state == "failed"

    @cached_property
    def listed_steps(self) -> list[str]:
        """The slow steps that are running, and the step that has raised in the last turn.

        The history has no trace of the former, and a stored history may have none of the latter.
        """
        timed = (wait for wait in self.waiting if wait.kind == "time")
        steps = [wait.key for wait in timed if wait.type in (RUNNING_STEP, OVERDUE_STEP)]
        if self.failure is not None and (step := step_in_trace(self.failure.trace)):
            steps.append(step)
        return steps

    def has_raised(self, error: BaseException) -> bool:
        """Returns whether the last failure has an exception of this class, perhaps in a group.

        Messages are not compared, because they may hold an address or a time.
        """
        if self.failure is None:
            return False
        last_line = rf"^[\s|]*(\S+\.)?{re.escape(type(error).__name__)}(:|$)"
        return bool(re.search(last_line, f"{self.failure.reason}\n{self.failure.trace}", re.M))


async def read_stored[E](store: object, checkpointer: Checkpointer[E], workflow: str) -> Stored:
    """Reads a workflow. Raises: `LookupError`, `Misconfigured`."""
    listed, failure = None, None
    if offers(store, Catalog):
        listed = await status(store, workflow)
        if listed is not None and listed.reason is not None:
            failure = Sealer.of(store).reveal(await store.failure(workflow))
    history = dict(await checkpointer.history(workflow))
    if not history:
        raise LookupError(f"workflow {workflow!r} has no records")
    records = {key: written.value for key, written in history.items()}
    Inspection(records).refuse_later_release(workflow, "replay")
    outcome = history.pop(keys.OUTCOME, None)
    return Stored(workflow, history, outcome, listed, failure)


async def has_moved_on(store: object, stored: Stored) -> bool:
    """Returns whether a worker has taken the workflow past the waits that were read."""
    if not offers(store, Catalog):
        return False
    listed = await status(store, stored.workflow)
    return listed is None or listed.waiting != stored.waiting
