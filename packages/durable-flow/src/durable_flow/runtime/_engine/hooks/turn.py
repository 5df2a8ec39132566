"""Implements the turn hook, which shows a library the state of the worker's current turn."""

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import TYPE_CHECKING, Never, cast

from durable_core import keys
from durable_core.engines.steps import Again
from durable_flow.runtime._operations.carrying import context_within
from durable_flow.runtime._operations.waiters import waiters_among

if TYPE_CHECKING:
    from durable_flow.runtime._engine.passes import ActivePass
    from durable_flow.runtime.history import History
    from durable_flow.runtime.hooks._relay import FindObstacle, Relay
    from durable_flow.runtime.hooks.note import Notes
    from durable_flow.runtime.hooks.turn import TurnListener


class TurnsOfPass:
    """Implements `FlowTurns`."""

    __slots__ = ("_active",)

    def __init__(self, active: ActivePass[Never]) -> None:
        self._active = active

    @property
    def is_closing(self) -> bool:
        state = self._active.calls.state
        return bool(state.suspended) or state.lost is not None or state.is_cancelled

    @property
    def is_suspending(self) -> bool:
        return bool(self._active.calls.state.suspended)

    @property
    def has_ended(self) -> bool:
        calls = self._active.calls
        return calls.main_task is None or calls.state.is_kept

    def listener[Listener: TurnListener](self, create: Callable[[Notes], Listener], /) -> Listener:
        records = self._active.records
        listener = records.hooks.listener(create, partial(create, records))
        # The listener that is stored under `create` was made by `create`.
        return cast("Listener", listener)

    def never_cache(self) -> None:
        self._active.calls.never_keep()

    @property
    def handover(self) -> object:
        return self._active.records.handover

    @property
    def earlier(self) -> History:
        return self._active.records.loaded

    @property
    def calls(self) -> Collection[str]:
        return self._active.replay.called

    def chosen_context(self, workflow: str, /) -> Mapping[str, object] | None:
        outer = self._active._around_worker  # pyright: ignore[reportPrivateUsage]
        return context_within(outer, workflow)

    async def waiters(self) -> list[str]:
        records = self._active.records
        await records.refresh_with_others()
        found = waiters_among(records.signals.of(keys.WAITER), records.workflow)
        return [waiter.workflow for _, waiter in found]

    def name_in_log(self, hidden: str, name: str, /) -> None:
        self._active.replay.cancellation.reports.name_ask(hidden, name)

    def relay(self, find_obstacle: FindObstacle, module: str, /) -> Relay:
        from durable_flow.runtime._engine.hooks.relay import (
            ThreadRelay,  # imported late: few workflows have a thread
        )

        return ThreadRelay(self._active, find_obstacle, module)

    def on_stray_signal(self, warn: Callable[[str, str], None], /) -> None:
        self._active.records.hooks.on_unasked_signal = warn

    def note_handled(self) -> None:
        self._active.waits.mark_handled()

    def leave_to_next_iteration(self, read: str, /) -> bool:
        task = self._active.calls.main_task
        if task is None or not task.done() or task.cancelled() or task.exception() is not None:
            return False
        if is_late := isinstance(task.result(), Again):
            self._active.waits.leave_unread(read)
        return is_late
