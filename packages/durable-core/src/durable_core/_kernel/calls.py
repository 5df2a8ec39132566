"""What a workflow can ask for. These are descriptions: the driver does the work.

Each kind of work says what protection it `needs` from a cancellation, and equals the work that
repeats it. That tells a retry loop from two calls with one name.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextvars import Context, ContextVar
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import ClassVar, TypeAlias

from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.runner import TimerHandle
from durable_core._kernel.loop.scopes import Scope
from durable_core._kernel.loop.sites import Protection, Site
from durable_core._kernel.loop.tasks import PatientFuture
from durable_core._step_options import Options
from durable_core.contract import Start
from durable_core.errors import NotEncodable
from durable_core.history._engine_events import Ending
from durable_core.hooks._policies import ORDINARY, FlowPolicy
from durable_core.hooks.wait import Found, Pause
from durable_core.parsing import Parser

_ZERO = timedelta(0)  # a wait of this length holds no cancellation up


@dataclass(slots=True)
class Step:
    """A function whose result is recorded."""

    function: Callable[..., object]
    args: tuple[object, ...]
    parse: Parser[object] = field(compare=False)
    options: Options = field(compare=False)
    policy: FlowPolicy = field(default=ORDINARY, compare=False)

    @property
    def needs(self) -> Protection:
        return Protection.UNREACHABLE if self.options.get("cancellable") else Protection.EXCEPT


@dataclass(slots=True)
class Transaction:
    """An operation that the store commits together with its result."""

    effect: object
    parse: Parser[object] = field(compare=False)
    within: timedelta | None
    needs: ClassVar[Protection] = Protection.EXCEPT


@dataclass(eq=False, slots=True)
class Child:
    """Another workflow, which is started and waited for.

    Attributes:
        cancellable: Whether it is cancelled with its task. `None` if the workflow has not said.
        refusals: Why its input cannot be stored, which matters only if it has yet to start.
    """

    start: Start
    cancellable: bool | None
    refusals: Sequence[NotEncodable] = ()
    needs: ClassVar[Protection] = Protection.EXCEPT

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Child):
            return NotImplemented
        return (self.start.workflow, self.start.value) == (other.start.workflow, other.start.value)


@dataclass(slots=True)
class Sleep:
    """A wait for a time, or for so long."""

    end: timedelta | datetime

    @property
    def needs(self) -> Protection:
        return Protection.SHIELD if self.end else Protection.EXCEPT


@dataclass(slots=True)
class Timer:
    """A timer of asyncio. `has_waited` is whether a wait or a child has begun inside it."""

    delay: timedelta
    handle: TimerHandle
    has_waited: bool = False
    needs: ClassVar[Protection] = Protection.SHIELD


@dataclass(slots=True)
class Signal:
    """A wait for a value. `default` is in its stored form."""

    parse: Parser[object]
    timeout: timedelta | None
    default: object = field(default=None, compare=False)

    @property
    def needs(self) -> Protection:
        return Protection.EXCEPT if self.timeout == _ZERO else Protection.FINALLY


@dataclass(slots=True)
class Read:
    """A read of the messages after one. Unless it `waits`, it may find none."""

    parse: Parser[object] = field(compare=False)
    after: str | None
    limit: int | None
    timeout: timedelta | None
    waits: bool

    @property
    def needs(self) -> Protection:
        return Protection.FINALLY if self.waits and self.timeout != _ZERO else Protection.EXCEPT


@dataclass(slots=True)
class Watch:
    """A library's wait for something in the store. `other` is the workflow that it looks at."""

    look: Callable[[], Awaitable[Found | Pause]] = field(compare=False)
    other: str
    needs: ClassVar[Protection] = Protection.UNREACHABLE


@dataclass(slots=True)
class Clock:
    """A look at the time."""

    needs = Protection.EXCEPT


@dataclass(slots=True)
class Patch:
    """The question whether the history is past this point. No cancellation stops it."""

    needs = Protection.NONE


@dataclass(slots=True)
class Mark:
    """A record of a saga's progress. A cancellation that is stored by then comes first."""

    value: Callable[[], object] = field(compare=False)
    needs: ClassVar[Protection] = Protection.SHIELD


Work: TypeAlias = (
    Step | Transaction | Child | Sleep | Timer | Signal | Read | Watch | Clock | Patch | Mark
)


def is_step(work: Work) -> bool:
    """Returns whether work runs in this worker, and so has to end before anything overtakes it."""
    return type(work) in (Step, Transaction)


def is_action(work: Work) -> bool:
    """Returns whether work has effects outside the workflow."""
    return type(work) in (Step, Transaction, Child)


def is_question(work: Work) -> bool:
    """Returns whether work is answered at once."""
    return type(work) in (Clock, Patch, Mark) or (type(work) is Read and not work.waits)


@dataclass(eq=False, slots=True)
class Batch:
    """The calls of one `each` or `children`.

    Attributes:
        at_once: How many of its steps may run at a time.
        on_backoff: Is called with a step's name, at the record of its first failed attempt.
        withheld: The failures that the workflow sees only when all calls have ended.
    """

    at_once: int
    on_backoff: Callable[[str], None]
    withheld: dict[str, BaseException] = field(default_factory=dict[str, BaseException])


current_batch: ContextVar[Batch | None] = ContextVar("durable_batch", default=None)


@dataclass(eq=False, slots=True)
class Call:
    """A call, from the moment that the workflow makes it until its ending is delivered.

    Attributes:
        key: The name that the workflow has given it.
        name: How events name it. That differs from `key` if it repeats an earlier call.
        site: Where it was made.
        context: The caller's context variables, with which a step runs.
        future: Gets the ending, or `None` if the call is skipped.
        is_interrupted: Its task was cancelled.
        is_stopped: Its scope has stopped it.
        is_given_up: An operator has lifted its protection. Only the driver sets this, for a call
            without an ending, so a replay needs to know nothing of it.
        is_yielding: It waits for a slot that another call keeps until that one is cancelled.
    """

    key: str
    name: str
    work: Work
    branch: Branch
    site: Site
    context: Context
    scope: Scope | None = None
    future: asyncio.Future[Ending | None] | None = None
    is_interrupted: bool = False
    is_stopped: bool = False
    is_given_up: bool = False
    is_yielding: bool = False
    is_timer: bool = field(init=False)
    batch: Batch | None = field(init=False)

    def __post_init__(self) -> None:
        self.is_timer = type(self.work) is Timer
        self.batch = self.context.get(current_batch)

    @property
    def protection(self) -> Protection:
        return self.site.protection if self.scope is None else self.scope.protection_at(self.site)

    @property
    def is_insisted(self) -> bool:
        """Whether a saga has to make it, whatever else has happened: an undo, for example."""
        return self.scope is not None and self.scope.is_insisted

    @property
    def is_patient(self) -> bool:
        """Whether its task was cancelled, and waits for the call's ending all the same."""
        return isinstance(self.future, PatientFuture)
