"""`Relay`: lets a workflow function in a thread take the place of its task.

    def total(run: BlockingRun) -> int:
        return sum(run.step(f"step {n}", double, n) for n in range(300))

The task makes each call for the thread, with the site that the call has there. In a replay that
would cost two switches of threads for each step. So the thread *reads ahead*: while nothing else in
the workflow can move, it takes recorded results itself, and the task makes those calls afterwards.
"""

import asyncio
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from traceback import walk_stack
from types import FrameType

from durable_core import keys
from durable_core._kernel.api.caller import Caller
from durable_core._kernel.api.steps import StepCalls
from durable_core._kernel.calls import Step
from durable_core._kernel.loop.sites import caller_at, site_of
from durable_core._kernel.loop.unwinding import guarded_line
from durable_core._step_options import Returns
from durable_core.contract import Finished, Torn
from durable_core.parsing import parsed

_BATCH = 256  # records that are decoded in one round of the application's loop


class Relay:
    """Implements `hooks._relay.Relay`. `module` is the one that calls the workflow function."""

    def __init__(self, caller: Caller, steps: StepCalls, module: str) -> None:
        branch = caller.machine.loop.current_branch()
        assert branch is not None
        self.loop: asyncio.AbstractEventLoop = caller.machine.loop.errands.outer
        self._caller = caller
        self._machine = caller.machine
        self._steps = steps
        self._module = module
        self._branch = branch
        self._own_site = branch.site
        self._site = branch.site
        self._frames: list[FrameType] = []  # of the thread's open call, innermost first
        self._decoded: dict[str, object] = {}
        self._upcoming: Iterator[str] | None = None  # the results that are still to decode
        self._has_missed = False  # a recorded step was not among the decoded ones
        self._taken: list[tuple[str, Step]] = []

    # In the thread

    def take(
        self, key: str, effect: Callable[..., object], args: tuple[object, ...], returns: Returns
    ) -> Finished[object] | None:
        if type(key) is not str or sys.exception() is not None:  # a handler's call needs its site
            return None
        if key not in self._decoded or key in self._machine.calls.made:
            self._has_missed = key in self._caller.records.loaded
            return None
        with suppress(Exception):  # which the run raises then
            parse = self._steps.parser_for(key, effect, returns)
            value = parsed(self._caller.workflow, key, parse, self._decoded.pop(key))
            self._taken.append((key, Step(effect, args, parse, {})))
            return Finished(value)
        return None

    def note_caller(self) -> None:
        frames = self._frames = [frame for frame, _ in walk_stack(caller_at(2))]
        while frames[-1].f_globals.get("__name__") != self._module:  # that of `threading`
            frames.pop()
        self._site = site_of(frames[0], frames[-1].f_code, sys.exception()).within(self._own_site)

    # In the task

    def new_wakeup(self) -> asyncio.Future[None]:
        return self._machine.loop.lend()

    def guarded_line(self, in_tasks: Iterable[FrameType]) -> str | None:
        """Returns a line of the waiting thread or of a task around which a cleanup stands."""
        return guarded_line([*reversed(self._frames), *in_tasks], self._module)

    async def catch_up(self) -> None:
        taken, self._taken = self._taken, []
        if self._machine.is_closed:  # or the thread would wait for that call forever
            self._machine.loop.call_soon(self._branch.task.cancel)
            return
        for key, step in taken:
            if self._caller.records.events or not self._machine.replay_at_once(key, step):
                await self._caller.call(key, step, key)
        self._branch.site = self._site

    def prepare(self) -> None:
        self.close()
        if not self._is_alone():
            self._decoded.clear()
        elif self._has_missed:
            self._has_missed = False
            self._decode_batch()

    def _is_alone(self) -> bool:
        """Returns whether a recorded step would return, and nothing else would happen before."""
        machine = self._machine
        has_rival = len(machine.loop.branches) > 1 or machine.calls or not machine.loop.is_quiet
        has_setback = machine.failures.unanswered or keys.CANCEL in self._caller.records
        return not (has_rival or has_setback or machine.is_closed)

    def _decode_batch(self) -> None:
        """A step with a result may have failed too, which a replay has to repeat."""
        if self._upcoming is None:
            journal = self._machine.journal
            self._upcoming = (
                one.call for one in journal.traces if one.call not in journal.troubled
            )
        unmade = (key for key in self._upcoming if key not in self._machine.calls.made)
        found: dict[str, object] = {}
        for key in islice(unmade, _BATCH):
            with suppress(Exception):  # whoever asks for it gets this error
                if type(stored := self._caller.records[key]) is not Torn:
                    found[key] = stored
        self._decoded = found or self._decoded

    def close(self) -> None:
        self._frames = []
        self._branch.site = self._own_site
