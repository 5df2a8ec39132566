"""The values that cross the interface of a store."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import (
    Generic,
    Literal,
    Never,
    TypeVar,
    dataclass_transform,
)

T_co = TypeVar("T_co", covariant=True)
"""A value that is only read. Type checkers would infer `class Box[T](Value)` as invariant."""

# For the annotations of stores and applications, which import them
E = TypeVar("E")
"""The type of the transactional step functions that a store takes."""
Encoded = TypeVar("Encoded")
"""What a codec turns a value into, such as `str` or `bytes`."""
E_contra = TypeVar("E_contra", contravariant=True, default=Never)
"""`E`, for a class that only takes such functions."""

Word = Literal["yes", "no", "unknown"]
"""Whether a store gives a guarantee."""
State = Literal["due", "running", "retrying", "sleeping", "waiting", "failed", "finished"]
"""The state of a workflow, as an operator sees it."""


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
class Value:
    """Makes a class a frozen dataclass, and also the subclasses in that class's own package.

    A subclass in another package, such as an application's, uses the decorator if it adds fields.

    Why not the decorator: the decorator compiles the last three methods again for each class, and
    every import would wait for the compiler.
    """

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        root = next(base for base in cls.__mro__ if Value in base.__bases__)
        # A subclass in another package may have its own `@dataclass`, which refuses to be applied
        # twice.
        if cls.__module__.partition(".")[0] == root.__module__.partition(".")[0]:
            dataclass(frozen=True, eq=False, repr=False)(cls)

    def __eq__(self, other: object) -> bool:
        return vars(self) == vars(other) if type(other) is type(self) else NotImplemented

    def __hash__(self) -> int:
        return hash(tuple(vars(self).values()))

    def __repr__(self) -> str:
        fields = ", ".join(f"{name}={value!r}" for name, value in vars(self).items())
        return f"{type(self).__qualname__}({fields})"


class Pass(Value):
    """One granted attempt to advance a workflow: the holder of the workflow's claim.

    Attributes:
        workflow: The workflow's id.
        token: The fencing token.
        at: The store's clock when the claim was granted.
        worker: The name of the holder, as passed to `claim` or `begin`.
    """

    workflow: str
    token: int
    at: datetime
    worker: str = ""


class Delivery(Value):
    """A wakeup that was taken and not yet acknowledged.

    Attributes:
        workflow: The workflow's id.
        receipt: Identifies the delivery until it is acknowledged.
        attempt: Counts from one.
        lapses: How many consecutive times the lease expired without an acknowledgement.
        due: The earliest time at which the wakeup could be delivered.
    """

    workflow: str
    receipt: str
    attempt: int
    lapses: int
    due: datetime


class Turn(Value):
    """A delivery and the pass that was claimed for the delivery.

    Attributes:
        holder: The pass.
        delivery: The delivery.
        records: The history, which decodes on access. `None` means that the history is large and
            the pass loads the records.
    """

    holder: Pass
    delivery: Delivery
    records: Mapping[str, object] | None


class Recorded(Value):
    """The value that the store holds under a key after a write.

    Attributes:
        value: The stored value.
        first: Whether the stored value equals the value of this write.
    """

    value: object
    first: bool


class Entry(Value, Generic[T_co]):  # noqa: UP046 - declares variance
    """A message in a workflow's inbox, as `run.receive` returns it or an `Inbox` handles it.

    Attributes:
        key: The key that the store chose for the message. Give it as `after=` to read on.
        value: The message.
    """

    key: str
    value: T_co


class Written(Value):
    """A record's value and metadata. [CKP-HISTORY-TIME] [CKP-HISTORY-MAKER]

    Attributes:
        value: The stored value.
        at: The store's clock when the record was written (UTC).
        took: How long the step ran before then.
        token: The token of the pass that wrote the record.
        worker: The worker of that pass.
    """

    value: object
    at: datetime
    took: timedelta | None = None
    token: int | None = None
    worker: str = ""


class Torn(Value):
    """Replaces the record of a failed transactional step whose writes cannot be rolled back.

    Attributes:
        reason: Why the step failed.
    """

    reason: str


class Finished(Value, Generic[T_co]):  # noqa: UP046 - declares variance
    """The workflow has finished successfully. `result` returns this, or `Failed`.

    Attributes:
        value: What the workflow function has returned.
    """

    value: T_co


class HasDetails:
    """A failure that may carry data: `Failed`, `StepFailed`, `GiveUp` or `DetailedError`."""

    def details_as[T](self, parse: Callable[..., T], /) -> T | None:
        """Returns the details as this type, or `None` if the failure has none.

        Args:
            parse: The type of the details, or a parser function. `object` gives the stored form.

        Raises:
            NotParsed: The details do not have this type.
            NotEncodable: The details could not be stored. For their size, it is `TooLarge`.
        """
        carried = vars(self).get("_durable_details")  # an object that parses itself
        return None if carried is None else carried.read(self, parse)


class Failed(Value, HasDetails):
    """The workflow has failed permanently or was cancelled. `result` returns this, or `Finished`.

    Attributes:
        reason: Why the workflow has failed or was cancelled.
        cancelled: Whether it was cancelled.
    """

    reason: str
    cancelled: bool = False

    @property
    def saga(self) -> Literal["undone", "abandoned"] | None:
        """What has become of the workflow's own sagas. `result` and `result_of` set this.

        It is `"abandoned"` if an undo may still be owed or was given up, so that a person has to
        look. Otherwise it is `"undone"` if the last saga to end has run its undos, and no `finish`
        has succeeded. An optional undo may have been left out. In any other case it is `None`.

        Raises:
            NotParsed: This client lacks the workflow's codec.
        """
        ending: Literal["undone", "abandoned"] | Exception | None = vars(self).get("_durable_saga")
        if isinstance(ending, Exception):
            raise ending
        return ending


class Description(Value):
    """A store's identity, and the guarantees of the current configuration.

    Attributes:
        product: The name of the database.
        version: Its version.
        survives_kill: An acknowledged write survives the kill of the server's process, or of the
            application's if the database is embedded.
        survives_power_cut: It survives a power loss.
        survives_failover: It survives a failover.
        transacts: The store supports transactional steps.
        undoes: A failing transactional step is rolled back.
        interleaves: Other writes proceed while such a step runs.
        co_commits: Each call of `Durable` is one commit.
        joins: A `Client` can write in the application's transaction.
        lists: The store is a `Catalog`.
        poll: How long a wakeup from another process may go unnoticed; zero if the store sends
            notifications.
        keeps_position: A workflow that waits for a slot keeps its position in the queue, as in
            LIM-POSITION.
    """

    product: str
    version: str
    survives_kill: Word
    survives_power_cut: Word
    survives_failover: Word
    transacts: bool
    undoes: bool
    interleaves: bool
    co_commits: bool
    joins: bool
    lists: bool
    poll: timedelta
    keeps_position: bool = False


class Wait(Value):
    """Something that a workflow waits for.

    Attributes:
        kind: A "value" sent under the key, the next "message" of the inbox, a "time", or the end of
            a "child".
        key: The name of the call that waits.
        due: When the wait ends, if there is a timeout.
        type: What the value may be: `bool`, `int`, `float`, `str`, `list`, `dict`, or certain
            values as JSON, with `|` as separator, as in `bool|str` or `"yes"|"no"`. It has no
            spaces, and is empty if the type is unknown. A last alternative may describe fields and
            formats, by which a client checks an answer. A store keeps the text unchanged.
    """

    kind: Literal["value", "message", "time", "child"]
    key: str
    due: datetime | None
    type: str = ""


class Listed(Value):
    """One workflow as shown to an operator. Fields that do not apply are `None` or empty.

    Attributes:
        workflow: The workflow's id.
        state: Its state.
        records: How many records it has.
        first: When the first record was written.
        last: When the last record was written.
        due: When its wakeup is due.
        held_until: Until when `worker` holds it.
        attempt: The number of its current attempt.
        reason: Its last failure. See `Catalog.failure`.
        failed_at: The time of that failure.
        waiting: What it waited for when a worker last executed it.
        worker: The worker that holds it.
        moved: When a worker last began to execute it or, if that has ended, when it ended.
        other_queue: Its queue, if different from the queue that this store was opened for.
        lapses: How many executions in a row have lost their worker. [QUE-LAPSES]
    """

    workflow: str
    state: State
    records: int
    first: datetime | None
    last: datetime | None
    due: datetime | None
    held_until: datetime | None
    attempt: int | None
    reason: str | None
    failed_at: datetime | None = None
    waiting: tuple[Wait, ...] = ()
    worker: str = ""
    moved: datetime | None = None
    other_queue: str = ""
    lapses: int = 0


class Failure(Value):
    """The last failure of a workflow.

    Attributes:
        reason: Why it failed.
        at: When it failed.
        trace: The traceback, if any.
    """

    reason: str
    at: datetime
    trace: str = ""


class Published(Value, Generic[T_co]):  # noqa: UP046 - declares variance
    """One entry of a workflow's stream.

    Attributes:
        number: Its position in the stream.
        at: When it was published.
        step: The step that published it.
        token: The token of that step's pass.
        value: The published value.
    """

    number: int
    at: datetime
    step: str
    token: int
    value: T_co


class Minute(Value):
    """How many workflows ended in one minute.

    Attributes:
        at: When the minute begins.
        finished: How many finished.
        failed: How many failed.
    """

    at: datetime
    finished: int
    failed: int


class WorkerSeen(Value):
    """A worker that the store has heard from.

    Attributes:
        worker: Its name.
        at: When the store last heard from it.
        holds: How many workflows it holds.
    """

    worker: str
    at: datetime
    holds: int


class QueueSeen(Value):
    """A queue and its backlog.

    Attributes:
        queue: Its name.
        paused: Whether it is paused.
        due: How many workflows wait for a worker.
        oldest: When the first of them became due.
        asked: When a worker last polled.
    """

    queue: str
    paused: bool
    due: int
    oldest: datetime | None
    asked: datetime | None


class NameSeen(Value):
    """How many workflows of one name and queue are in each state that has a wakeup.

    Attributes:
        name: The part of an id before the first `/`. Empty if the id has no `/`.
        queue: The queue of the workflows' wakeups.
        due: The workflows that wait for a worker.
        running: The workflows that a worker holds.
        retrying: The workflows that wait for the next attempt.
        sleeping: The workflows that wait for a time, or for the slot of a limit.
        failed: The workflows that have failed permanently.
        oldest: When the first of the `due` workflows became due.
        is_estimate: Whether the numbers and `oldest` are approximate.
    """

    name: str
    queue: str
    due: int = 0
    running: int = 0
    retrying: int = 0
    sleeping: int = 0
    failed: int = 0
    oldest: datetime | None = None
    is_estimate: bool = False


class WorkerProfile(Value):
    """A worker's last announced profile.

    Attributes:
        worker: The worker's name.
        queue: The queue that the worker serves.
        concurrency: How many workflows the worker runs at a time, at most.
        names: The names of the worker's workflow functions, or `None` if one function runs every
            workflow. A worker of several queues has a profile in each, and adds names that begin
            with `/`, by which the console counts it once.
        at: When the worker announced this profile.
        is_active: False once the worker takes no more work: the worker shuts down, or has fallen
            silent.
    """

    worker: str
    queue: str
    concurrency: int
    names: tuple[str, ...] | None
    at: datetime
    is_active: bool


class Start(Value):
    """A workflow to start, with its input and options: see `Starter`.

    Attributes:
        workflow: The workflow's id.
        value: Its input.
        queue: Its queue, or empty for the caller's.
        delay: How long it waits before it is due.
        ahead: Its priority, as a head start in the queue.
        tags: Its tags.
        note: The engine's own record of the options.
    """

    workflow: str
    value: object = None
    queue: str = ""
    delay: timedelta = timedelta(0)
    ahead: timedelta = timedelta(0)
    tags: Mapping[str, str] = field(default_factory=dict[str, str])
    note: object = None


class Slot(Value):
    """A slot for a step: the arguments of `Places.enter`.

    Attributes:
        name: The name of the limit.
        step: The name of the step.
        most: How many slots the limit has.
        keep: For a rate limit, how long the slot stays taken.
    """

    name: str
    step: str
    most: int
    keep: timedelta | None = None


class Standing(Value):
    """A workflow's position in a wait list.

    Attributes:
        behind: At most this many others are ahead.
        waited: How long the workflow has waited.
        ask_in: If the workflow is next, the time after which it should ask again. Otherwise `None`,
            and the store wakes the workflow.
    """

    behind: int
    waited: timedelta
    ask_in: timedelta | None


class KeptSlot(Value):
    """A slot that was taken with `keep`.

    Attributes:
        workflow: The workflow that took the slot.
        step: The step for which the slot was taken.
        token: The fencing token of the pass that took the slot.
    """

    workflow: str
    step: str
    token: int


class LimitSeen(Value):
    """The slots under one name. Each list has at most 100 entries.

    Attributes:
        name: The name of the limit.
        taken: How many slots are taken.
        waiting: How many workflows wait for one.
        holders: Each holder's workflow and step.
        waiters: Each waiting workflow and the start of its wait, in queue order.
    """

    name: str
    taken: int
    waiting: int
    holders: tuple[tuple[str, str], ...]
    waiters: tuple[tuple[str, datetime], ...]
