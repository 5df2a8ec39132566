"""Collects what each run of a crash test did, and passes that to the application's `check`."""

import inspect
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Generic, cast

from durable_core.contract import Failed, Finished, HasDetails, T_co
from durable_core.errors import Cancelled, with_details
from durable_core.frozen import add_note
from durable_flow.entities._testing import replies_in
from durable_flow.runtime.history.reader import Reader
from durable_flow.testing._driver import Ending, Stuck
from durable_flow.testing._passes import Completed


@dataclass(frozen=True, slots=True)
class Ended(Generic[T_co]):  # noqa: UP046 - declares variance
    """One run of a crash test, as the `check` of `crash_everywhere` receives it.

    Attributes:
        steps: The names of the steps that took effect, in order: those whose function returned,
            before or after the crash. A child counts once it has finished, and a `run.ask` once it
            has a reply. A step inside another step is not listed.
        result: How the workflow ended, as `result` returns it: `Finished(value)`, or `Failed`,
            whose `cancelled` is true for a cancelled workflow.
        arrived_during: With `during_steps`, the step that was running when an answer arrived, by
            the key of that answer, such as `{"stop": "mail 2"}`. Otherwise it is empty.
    """

    steps: tuple[str, ...]
    result: Finished[T_co] | Failed
    arrived_during: Mapping[str, str] = field(
        default_factory=dict[str, str], repr=False, hash=False
    )


class Runs[T]:
    """The runs of one crash test that came to an end.

    Args:
        parse: Returns a stored result as the type that the workflow declares.
    """

    def __init__(self, parse: Callable[[T], T]) -> None:
        self._parse = parse
        # The steps of all runs so far, because a run begins with the records of an earlier one.
        self._steps: set[str] = set()
        self._runs: list[tuple[str, tuple[str, ...], Ending[T], Mapping[str, str]]] = []

    def add(
        self,
        what: str,
        ending: Ending[T],
        records: Mapping[str, object],
        returned: Iterable[str],
        arrived_during: Mapping[str, str],
    ) -> None:
        """Notes a run. `what` happened in it, and `returned` are the steps that it has run."""
        returned = [key for key in returned if Reader(records).call(key).child is None]
        self._steps.update(returned)
        if not isinstance(ending, Completed) and isinstance(ending.error, Stuck):
            return
        names = (
            {key: key for key in self._steps} | _finished_children(records) | replies_in(records)
        )
        recorded = [names[key] for key in records if key in names]
        self._runs.append(
            (what, tuple(dict.fromkeys([*recorded, *returned])), ending, arrived_during)
        )

    async def violations_of(self, check: Callable[[Ended[T]], object]) -> list[str]:
        """Calls `check` for each run, and describes the first run of each kind that it refuses."""
        found: dict[str, str] = {}
        for what, steps, ending, arrived_during in self._runs:
            ended = Ended(steps, self._result_of(ending), arrived_during)
            try:
                objection = await _objection_to(ended, check)
            except BaseException as error:
                add_note(error, f"`check` was called for the run {what}, with {ended}")
                raise
            if objection is not None:
                found.setdefault(f"{ended} fails the check: {objection}", what)
        return [f"{what}, {violation}" for violation, what in found.items()]

    def _result_of(self, ending: Ending[T]) -> Finished[T] | Failed:
        if isinstance(ending, Completed):
            return Finished(self._parse(ending.value))
        if isinstance(ending.error, Cancelled):
            return Failed(ending.error.reason, cancelled=True)
        failed = Failed(f"{type(ending.error).__name__}: {ending.error}")
        first: BaseException = ending.error
        while isinstance(first, BaseExceptionGroup):
            # The cast holds for every exception group.
            first = cast("BaseExceptionGroup[BaseException]", first).exceptions[0]
        return with_details(failed, first) if isinstance(first, HasDetails) else failed


async def _objection_to[T](ended: Ended[T], check: Callable[[Ended[T]], object]) -> str | None:
    try:
        verdict = check(ended)
        if inspect.isawaitable(verdict):
            verdict = await verdict
    except AssertionError as error:
        return str(error).partition("\n")[0] or "an assertion does not hold"
    return None if verdict is None or verdict else f"it returned {verdict!r}"


def _finished_children(records: Mapping[str, object]) -> dict[str, str]:
    """Returns the names of the calls whose children have finished, by the keys of their ends."""
    endings = ((call.name, call.child_ending) for call in Reader(records).calls())
    return {ending.key: name for name, ending in endings if ending and ending.how == "value"}
