"""`OpenCalls`: the calls that the workflow has made, and the names that it has used."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from durable_core._kernel.calls import Call, Clock, Patch, Sleep, Timer, Work, is_action
from durable_core.errors import DuplicateStep
from durable_core.history._engine_events import repeat_name


@dataclass(slots=True)
class _Use:
    """The latest call with one key.

    Attributes:
        number: How often the key has been used.
        setbacks: How many calls had been freed before this one was made.
        is_free: The call has raised, or was interrupted.
    """

    number: int
    work: Work | None
    setbacks: int
    is_free: bool = False


class OpenCalls:
    """The open calls by their keys, oldest first.

    Attributes:
        made: The keys of all calls so far, in order.
        named: Those of them that the workflow has chosen: no timers, and no patches.
        new: The calls that were made in reaction to the latest event.
        moves: How many steps, children and calls of the function itself there have been.
        dropped: Those that repeat the interrupted call of a child, to wait until it has stopped.
        timers: How many of the open calls are timers.
        has_begun_work: Whether any call so far is more than a sleep or a look at the clock.
    """

    def __init__(self, workflow: str) -> None:
        self.workflow = workflow
        self._open: dict[str, Call] = {}
        self._uses: dict[str, _Use] = {}
        self._setbacks = 0
        self.made: Collection[str] = self._uses.keys()
        self.named: dict[str, None] = {}
        self.new: list[Call] = []
        self.moves = 0
        self.dropped: set[Call] = set()
        self.timers = 0
        self.has_begun_work = False

    def __iter__(self) -> Iterator[Call]:
        return iter(self._open.values())

    def __len__(self) -> int:
        return len(self._open)

    def __contains__(self, call: Call) -> bool:
        return self._open.get(call.key) is call

    def get(self, key: str) -> Call | None:
        return self._open.get(key)

    @property
    def only(self) -> Call | None:
        """The open call, if there is just one."""
        return next(iter(self)) if len(self._open) == 1 else None

    def reserve(self, key: str, work: Work) -> str:
        """Takes a key for a call, and returns the name of that call in events.

            for _ in range(3):
                with suppress(ConnectionError):
                    await run.step("a", a)  # returns its record the second time
                    return await run.step("b", b)  # raises once

        A key may be used again if its call was freed, or for the same call after another one was.

        Raises: `DuplicateStep`.
        """
        if key not in self._uses:
            number = 1
        elif self.may_repeat(key, work):
            number = self._uses[key].number + 1
        else:
            raise DuplicateStep(self.workflow, key)
        self._uses[key] = _Use(number, work, self._setbacks)
        if type(work) not in (Timer, Patch):
            self.named[key] = None
            self.has_begun_work |= type(work) not in (Sleep, Clock)
        return key if number == 1 else repeat_name(key, number)

    def may_repeat(self, key: str, work: Work) -> bool:
        """Returns whether a key that has been used is free for a call."""
        earlier = self._uses[key]
        if earlier.is_free:
            return True
        if key in self._open or earlier.setbacks == self._setbacks:
            return False
        try:
            return bool(earlier.work == work)
        except Exception:  # an array of numpy compares each of its elements
            return False

    def free(self, call: Call) -> None:
        """Notes that a call has raised or was interrupted, so that the workflow may repeat it."""
        self._uses[call.key].is_free = True
        self._setbacks += 1

    def forget_work(self) -> None:
        """Lets go of the functions and arguments, which may refer back to the run."""
        for use in self._uses.values():
            use.work = None

    def add(self, call: Call) -> None:
        """Opens a call. It replaces an interrupted call with that key, which waits for a child."""
        self._open[call.key] = call
        self.timers += call.is_timer
        self.moves += call.branch.parent is None or is_action(call.work)

    def remove(self, call: Call) -> None:
        """Closes a call, if it is open."""
        if call in self:
            del self._open[call.key]
            self.timers -= call.is_timer
