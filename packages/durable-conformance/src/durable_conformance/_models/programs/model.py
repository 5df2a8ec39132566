"""The memory store as a model, which adopts a store's clock, numbers and choice of turns."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import NamedTuple

from durable_conformance import _reference as reference
from durable_conformance._models.programs.calls import IDS, Call, Dynamic
from durable_conformance._models.programs.table import BRIEF, FILINGS, LEASE, Mix
from durable_conformance._reference import State
from durable_conformance._support.context import Bench
from durable_conformance._support.protocols import can_file
from durable_conformance.clock import ManualClock
from durable_conformance.memory import Memory
from durable_core.contract import KeptSlots, Queues, Roster, Tags, WaitList, offers
from durable_core.keys import LIFE


class Client(NamedTuple):
    """How a store object is opened."""

    queue: str = "home"
    lease: timedelta = LEASE


CLIENTS = {
    "one": Client(),
    "two": Client(),
    "reader": Client(),  # never writes, so no write of its own refreshes a stale cache
    "newcomer": Client(),  # a new process for each read, as a command of the CLI is
    "away": Client(queue="away"),
    "dying": Client(lease=BRIEF),
}

_CATALOG = ("workflows", "recent", "due", "ended", "counts", "workers", "failure", "sweep")
_HOOKS = {
    "streams": ("publish", "published", "last_number"),
    "places": ("enter", "leave", "kept", "drop"),
    "queues": ("pause_queue", "resume_queue", "queues", "counts_by_name", "workflows_by_name"),
}
# The methods of optional protocols. A store without the protocol may use the names differently.
_PROTOCOLS: dict[type, tuple[str, ...]] = {
    KeptSlots: ("kept", "drop"),
    Queues: ("queues", "pause_queue", "resume_queue"),
    Roster: ("announce", "roster"),
    Tags: ("tag", "tags_of"),
    WaitList: ("acquire", "vacate", "limits", "withdraw"),
}


@dataclass(frozen=True)
class Abilities:
    """What a random program may ask of a store.

    Attributes:
        methods: The methods of the `Mix` that the store has.
        has_queues: Whether a workflow can be reached from a queue other than its own.
        is_split: Whether one call may take several commits.
        has_two_clocks: Whether records may be timed by another clock than the scheduler's.
    """

    methods: frozenset[str]
    has_queues: bool
    is_split: bool
    has_two_clocks: bool

    @classmethod
    def of(cls, bench: Bench, mix: Mix) -> Abilities:
        """Finds out the abilities from the store and its harness."""
        rows = (*mix.writes, *mix.reads, *mix.lists)
        methods = frozenset(row.method for row in rows if has_method(bench, row.method))
        is_split = not bench.description.co_commits
        has_queues = "queues" in bench.harness.offers and "revive" in methods and not is_split
        return cls(methods, has_queues, is_split, is_split and not bench.manual)


def has_method(bench: Bench, method: str) -> bool:
    """Returns whether the store and its harness allow a method of the table."""
    if method == "checkpointer.transact":
        return "effects" in bench.harness.offers and bench.description.transacts
    if method == "advance":
        return bench.manual
    if method == "lose":
        return "rewind" in bench.harness.offers and hasattr(bench.checkpointer, "footings")
    missing = set(bench.harness.absent)
    if not can_file(bench.durable):
        missing.update(FILINGS)
    for hook in _HOOKS.keys() - bench.harness.offers:
        missing.update(_HOOKS[hook])
    for protocol, methods in _PROTOCOLS.items():
        if not offers(bench.durable, protocol):
            missing.update(methods)
    # An `in_queue` that a wrapper only forwards does not count.
    if find(type(bench.durable), "in_queue") is None:
        missing.add("put_back")
    if not bench.description.lists:
        missing.update(_CATALOG)
    return method.rpartition(".")[2] not in missing and callable(find(bench.durable, method))


def find(store: object, method: str) -> Dynamic:
    """Returns a store's method by its dotted name, or `None`."""
    for name in method.split("."):
        store = getattr(store, name, None)
    return store


class Model(Memory):
    """The data of the memory stores that the store under test is compared with.

    Attributes:
        inbox: The number that the tested store has chosen for the next message.
        life: Its choice for the `life:` record of the next run that a message starts.
    """

    inbox = 0
    life = 0

    def __init__(self, now: datetime) -> None:
        self._manual_clock = ManualClock(now)
        super().__init__(self._manual_clock)

    @property
    def now(self) -> datetime:
        """The store's time before the current write."""
        return self.clock.now()

    def set_clock(self, now: datetime) -> None:
        """Advances the model's clock to the time of the store under test."""
        if now > self.now:
            self._manual_clock.advance(now - self.now)

    def next_token(self) -> int:
        """Returns the token that the store under test has chosen."""
        return self.life

    def has_begun_again(self, workflow: str) -> bool:
        """Returns whether a workflow has restarted, or started again by a message (STA-AGAIN)."""
        records = self.see(workflow).ledger.records
        if LIFE not in records:
            return False
        return records.record(LIFE).token is not None or next(iter(records)) == LIFE

    def first_life(self, workflow: str, once: str | None) -> int:
        """Returns a first run's `life:`. Without a message id, the tested store chooses it."""
        return self.life if once is None else super().first_life(workflow, once)

    def change[T](
        self, workflow: str, queue: str | None, step: Callable[[State, datetime], tuple[State, T]]
    ) -> T:
        """Applies a transition. A new message gets the tested store's number, if high enough."""

        def follow(state: State, now: datetime) -> tuple[State, T]:
            gone = max(state.ledger.gone, self.inbox - 1)
            return step(replace(state, ledger=replace(state.ledger, gone=gone)), now)

        return super().change(workflow, queue, follow if self.inbox else step)

    def edit(self, workflow: str, step: Callable[[State], State]) -> None:
        """Changes a workflow in its own queue."""
        self.change(workflow, self.queue_of(workflow, "home"), lambda state, _: (step(state), None))

    def state(self, workflow: str) -> State:
        """Returns the state of a workflow, as seen from its own queue."""
        return self.see(workflow, self.queue_of(workflow, "home"))

    def has(self, workflow: str, key: str) -> bool:
        """Returns whether a workflow has a record."""
        return key in self.see(workflow).ledger.records

    def is_held(self, workflow: str) -> bool:
        """Returns whether a pass holds a workflow."""
        return reference.held_until(self.see(workflow), self.now) is not None

    def is_taken(self, workflow: str) -> bool:
        """Returns whether a workflow has a delivery that is not acknowledged."""
        wakeup = self.state(workflow).wakeup
        return wakeup is not None and wakeup.receipt is not None

    def is_foreign(self, call: Call, workflow: str) -> bool:
        """Returns whether a workflow is in another queue than the caller's."""
        queue = CLIENTS[call.client].queue
        return self.queue_of(workflow, queue) != queue

    def due(self, queue: str) -> list[str]:
        """Returns the workflows whose wakeup a queue may deliver, also if they are held."""
        if self._queue(queue).paused:
            return []
        times = {one: reference.due_at(self.see(one, queue)) for one in IDS}
        return [one for one, due in times.items() if due is not None and due <= self.now]

    def waiters(self) -> dict[str, str]:
        """Returns each workflow that is in a wait list, with the name of the list."""
        return {one: name for name, found in self._wait_lists.items() for one in found.waiters}
