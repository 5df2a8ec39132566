"""The step events that a pass sends to its observer. Imported only if there is an observer."""

from durable_core.contract import Pass
from durable_flow.runtime.events import (
    JobSnoozed,
    Observer,
    StepBegan,
    StepRaised,
    StepRecorded,
    StepReplayed,
    notify,
)


class StepEvents:
    """Emits the events of one pass to its observer."""

    _omitted: tuple[str, ...] = ()  # the steps that get no `StepReplayed`: see `omit_replay`

    def __init__(self, observer: Observer, holder: Pass) -> None:
        self._observer = observer
        self._workflow = holder.workflow
        self._token = holder.token

    def emit_began(self, key: str) -> None:
        """Emits `StepBegan`."""
        notify(self._observer, StepBegan(self._workflow, self._token, key))

    def emit_raised(self, key: str, error: BaseException, *, snoozes: bool = False) -> None:
        """Emits `StepRaised`."""
        kind = JobSnoozed if snoozes else StepRaised
        notify(self._observer, kind(self._workflow, self._token, key, type(error).__name__))

    def emit_recorded(self, key: str, first: bool) -> None:
        """Emits `StepRecorded`."""
        notify(self._observer, StepRecorded(self._workflow, self._token, key, first))

    def emit_replayed(self, key: str) -> None:
        """Emits `StepReplayed`."""
        if key not in self._omitted:
            notify(self._observer, StepReplayed(self._workflow, self._token, key))

    def omit_replay(self, key: str) -> None:
        """Suppresses `StepReplayed` for a call that `HeadStart` has already run and reported."""
        self._omitted += (key,)
