"""`Caller`: the way of every call from `Run` to the machine."""

from collections.abc import Callable, Collection, Generator

from durable_core import keys
from durable_core._functions.scope import scope
from durable_core._functions.unawaited import NotAwaited
from durable_core._kernel.calls import Batch, Work, current_batch
from durable_core._kernel.errors import CallInStep, cancellation_in
from durable_core._kernel.machine.machine import Machine
from durable_core._records.failures import is_refused_result
from durable_core._records.rejections import Rejections
from durable_core.errors import Misconfigured, NotParsed
from durable_core.frozen import contextmanager
from durable_core.hooks._relay import Ended


class Caller:
    """Makes the calls of one replay.

    Attributes:
        mark: The value of `scope` in the workflow function and its tasks.
    """

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.journal = machine.journal
        self.records = machine.journal.records
        self.workflow: str = machine.journal.workflow
        self.not_awaited: NotAwaited = {}
        self.mark = object()
        self.rejections = Rejections(self.records)

    def begin(self, key: str) -> None:
        """Refuses a call with a wrong name, or from a wrong place."""
        if not self.records.allows_reserved(key):
            keys.check_own_key(self.workflow, key)
        self.check_place(key)
        self.rejections.pending.clear()  # the workflow has acted on those results

    def check_place(self, key: str) -> None:
        """Refuses a call that no task of this workflow function makes."""
        self.not_awaited.pop(key, None)
        place = scope.get()
        if type(place) is object and place is not self.mark:
            raise Misconfigured(
                "the workflow function of another pass called the run of workflow "
                f"{self.workflow!r}: use the run that is passed to each workflow function, and "
                "do not keep it in a shared object"
            )
        if self.machine.loop.is_current and (place is self.mark or not isinstance(place, str)):
            return
        if self.machine.is_closed:
            raise Ended(f"the pass of workflow {self.workflow!r} is over")
        if isinstance(place, str):
            raise self._refusal_in_step(key, place)
        raise Misconfigured(
            f"the run of workflow {self.workflow!r} belongs to another event loop: use it in the "
            "loop of the workflow function"
        )

    def _refusal_in_step(self, key: str, step: str) -> CallInStep:
        """A replay does not run the step, and so would not make the call."""
        refused = CallInStep(
            f"step {step!r} of workflow {self.workflow!r} makes the call {key!r} of the run. Make "
            "it in the workflow function, or call its function directly, and retry the workflow. "
            "To publish from a step, use durable_core.tell"
        )
        self.machine.loop.refusal = self.machine.loop.refusal or refused  # if the step catches it
        return refused

    async def call(self, key: str, work: Work, record: str) -> None:
        """Makes a call, and tells the observer if it has only replayed a record."""
        await self.machine.call(key, work)
        events = self.records.events
        if events is not None and record in self.records and record not in self.records.written:
            events.emit_replayed(record)

    async def find_calls(self, _called: Collection[str], /) -> Collection[str]:
        """Returns the recorded calls that this replay has not made, for `Telling`."""
        return {trace.call for trace in self.machine.deploys.unmade()}

    @contextmanager
    def batch(
        self, at_once: int = 1, on_backoff: Callable[[str], None] = lambda _: None
    ) -> Generator[None]:
        """Makes a batch of the calls in a block, whose failures the workflow sees at its end."""
        batch = Batch(at_once, on_backoff)
        outer = current_batch.get()
        current_batch.set(batch)
        try:
            yield
        except BaseException as error:
            branch = self.machine.loop.current_branch()
            if branch is not None and cancellation_in(error) is not None:
                branch.awareness.is_told = True  # as if one call of this task had raised it
            raise
        finally:
            current_batch.set(outer)
            self.machine.failures.reveal(batch.withheld)

    @contextmanager
    def parsing(self, result: object) -> Generator[None]:
        """Ends the pass if another workflow's result is refused for a part that would be lost.

            try:
                await run.child("pay", pay, 1)  # has paid, and has returned a subclass
            except Exception:
                await run.step("refund", refund)  # must not follow from an annotation

        A cancelled workflow gets the error, because it has to reach its cleanup.
        """
        try:
            yield
        except NotParsed as refused:
            if is_refused_result(result) and keys.CANCEL not in self.records:
                self.machine.loop.refuse(refused)
            raise
