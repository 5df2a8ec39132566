"""The records of a workflow, as one pass knows them and adds to them."""

from __future__ import annotations

from bisect import bisect_right, insort
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime, timedelta
from functools import partial
from itertools import takewhile
from typing import TYPE_CHECKING, Generic, Literal, TypeAlias, cast

from durable_core._backoff import Retry
from durable_core._engine.claim import Claim
from durable_core._engine.streams import Stream
from durable_core._store_calls import as_stored
from durable_core.codec import first_by_value
from durable_core.contract import Checkpointer, E_contra, Recorded, Wait
from durable_core.keys import AGAIN, CHILD, CLOCK, ENDED, FAILED, FORMAT, INBOX, LIFE, READ
from durable_core.signalling import holds_signals

if TYPE_CHECKING:
    from durable_core._compat.histories import FormerNames
    from durable_core.events import Observer


OnFailure: TypeAlias = Callable[[str, str, Exception, timedelta | None], object]
"""Is told of each failed attempt: the step, which attempt, the error, and after how long the next
one follows.
"""


class Records(Generic[E_contra]):
    """The records that were loaded, and those that came since.

    Values are decoded when they are asked for.
    """

    def __init__(
        self,
        checkpointer: Checkpointer[E_contra],
        claim: Claim,
        loaded: Mapping[str, object],
        observer: Observer | None,
    ) -> None:
        self.checkpointer: Checkpointer[E_contra] = checkpointer
        self.claim: Claim = claim
        self.on_failure: OnFailure | None = None
        self.observer = observer
        self.loaded: Mapping[str, object] = loaded
        self._since: dict[str, object] = {}
        names = "\n".join(loaded)  # one search takes less than one for each name
        self.has_failures: bool = FAILED in names or AGAIN in names  # most workflows have none
        self._inbox: list[str] = []
        self.has_signals: bool = False
        if INBOX in names:
            self._add_entries(loaded)
        # a store that nobody has migrated
        has_format_1 = FORMAT in loaded or hasattr(checkpointer, "has_plain_names")
        self._of_format_1 = frozenset(takewhile(FORMAT.__ne__, loaded) if has_format_1 else ())
        self._count = len(loaded)
        self.stream: Stream[E_contra] = Stream(checkpointer, claim.holder)
        self._looked, self._old = claim.monotonic(), claim.alive.total_seconds() / 20
        self.is_new: bool = False  # whether this pass recorded something
        self._former_names: FormerNames | None = None
        if has_format_1:
            from durable_core._compat import histories

            migrated = self._of_format_1 if FORMAT in loaded else frozenset[str]()
            self._former_names = histories.FormerNames(claim.holder.workflow, migrated)

    def __contains__(self, key: str) -> bool:
        return key in self._since or key in self.loaded

    def __iter__(self) -> Iterator[str]:
        return iter(dict.fromkeys((*self.loaded, *self._since)))

    def __getitem__(self, key: str) -> object:
        return self._since[key] if key in self._since else self.loaded[key]

    def get(self, key: str, default: object = None) -> object:
        """Returns a record, or something else where there is none."""
        return (
            self._since[key]
            if key in self._since
            else self.loaded[key]
            if key in self.loaded
            else default
        )  # noqa: SIM401

    def adopt(self, prefix: str, name: str) -> None:
        """Lets a sleep, a clock or a read find its record of data format 1, which has no prefix.

        Clauses: [RUN-OLD-KEYS]

        A migration cannot rename these records: only the call shows that they are not the results
        of steps.
        """
        self.reserve(prefix, name)
        if (
            self._of_format_1
            and type(name) is str
            and name in self._of_format_1
            and prefix + name not in self
        ):
            self._since[prefix + name] = self.loaded[name]

    def reserve(self, prefix: str, name: str) -> None:
        """Takes a key for a call's record.

        Raises: `ReservedKey` if a call of data format 1 has that key for its name.
        """
        if self._former_names is not None and type(name) is str:
            self._former_names.reserve(prefix + name)

    @property
    def has_former_names(self) -> bool:
        """Whether a key with a reserved prefix may be the name of a step. [RUN-OLD-KEYS]"""
        return self._former_names is not None

    def allows_reserved(self, name: str) -> bool:
        """Returns whether a call may have a reserved name, as in a workflow that began in data
        format 1.

        Clauses: [RUN-OLD-KEYS]
        """
        return self._former_names is not None and self._former_names.allow(name)

    @property
    def life(self) -> object:
        """The id of the workflow's current life, or `None` in the first one.

        Each `Again` begins a new life. [DUR-RESTART]

        Only the loaded records count: a superseded pass may later see records of the next life, to
        which it does not belong.
        """
        return self.loaded.get(LIFE)

    def caller(self, name: str) -> list[object]:
        """Returns what a child's first record says of the call that started it: workflow, name and,
        after the first one, life.
        """
        return [self.claim.holder.workflow, name, *(() if self.life is None else (self.life,))]

    @property
    def is_old(self) -> bool:
        """Whether the last look at what others recorded was a while ago: three seconds with a
        window of a minute.
        """
        return self.claim.monotonic() - self._looked > self._old

    def after(self, key: str) -> set[str]:
        """Returns the keys that were recorded after another one."""
        known = [*self.loaded, *self._since]
        return set(known[known.index(key) + 1 :])

    def end_of_child(self, name: str) -> str | None:
        """Returns the key of the record that says how the child of a call ended, or `None` when the
        call has started none.

        The key contains the child's id, not the name of the call. After `Again` the workflow may
        use that name for another child, and the end of the old child may still be reported once
        more.
        """
        return f"{ENDED}{self[CHILD + name]}" if CHILD + name in self else None

    def children(self) -> dict[str, object]:
        """Returns the ids of the workflows that were started, by the names of the calls that did
        so.
        """
        # format 1 had no children, and did not reserve the prefix
        steps = self._of_format_1 if FORMAT in self.loaded else ()
        started = (
            key
            for key in (*self.loaded, *self._since)
            if key.startswith(CHILD) and key not in steps
        )
        return {key[len(CHILD) :]: self[key] for key in started}

    def failure_of(self, key: str) -> str | None:
        """Returns the key of the record that says that the step has failed for good, or `None`."""
        return FAILED + key if FAILED + key in self else given_up(self, key)

    def result_of(self, key: str) -> str | None:
        """Returns the key of the record that ends a call other than a sleep, or `None` if there is
        none.
        """
        if self.has_failures and (failure := self.failure_of(key)) is not None:
            return failure
        since, loaded = self._since, self.loaded
        for record in (key, CLOCK + key, READ + key):
            if record in since or record in loaded:
                return record
        end = self.end_of_child(key)
        return end if end is not None and end in self else None

    async def note(self, key: str, value: object) -> None:
        """Records something for the engine alone.

        It is no progress of the workflow, and observers do not hear of it.
        """
        sent = self.claim.monotonic()
        recorded = await self.claim.insist(
            key, partial(self.checkpointer.record, self.claim.holder, key, value)
        )
        self.claim.wrote(sent)
        self._since[key] = recorded.value

    async def record(self, key: str, value: object, took: timedelta | None = None) -> Recorded:
        """Records a value."""
        # another task may be publishing what this step told
        if self.stream.entries or self.stream.publishing.locked():
            await self.stream.publish()
        sent = self.claim.monotonic()
        recorded = await self.claim.insist(
            key, partial(self.checkpointer.record, self.claim.holder, key, value, took=took)
        )
        if not recorded.first:
            recorded = first_by_value(self.checkpointer, value, recorded)
        self.wrote(sent, key, recorded)
        return recorded

    async def record_attempt(
        self, key: str, retry: Retry, error: Exception, message: str, took: timedelta
    ) -> Recorded:
        """Records that an attempt of a step failed, and when the next one is due, so the random
        delay is drawn only once.
        """
        last = last_attempt(self, key)[1]
        attempt = 1 if last is None else 1 + int(str(last["attempt"]))
        again_in = retry.again_in(attempt, error)
        due = None if again_in is None else (self.claim.now() + again_in).isoformat()
        failure = {"kind": type(error).__name__, "message": message, "attempt": attempt, "due": due}
        recorded = await self.record(next_record(self, key), failure, took)
        self.stream.names[key] = f"{key}, attempt {attempt + 1}"
        if self.on_failure is not None:
            self.on_failure(
                key, f"attempt {attempt} of {retry.attempts} of step {key!r}", error, again_in
            )
        return recorded

    def wrote(self, sent: float, key: str, recorded: Recorded) -> None:
        """Notes what the store answered to a write that was sent then."""
        self.claim.wrote(sent)
        self._since[key] = recorded.value
        self.has_failures = self.has_failures or key.startswith((FAILED, AGAIN))
        self.is_new = self.is_new or recorded.first
        if self.observer is not None:
            self.tell("StepRecorded", key, recorded.first)

    def tell(
        self,
        kind: Literal["StepBegan", "StepRaised", "StepRecorded", "StepReplayed"],
        key: str,
        *what: object,
    ) -> None:
        """Tells the observer something about a step: an event of this kind."""
        if self.observer is not None:
            from durable_core import events  # only a run that is observed pays for it

            event: Callable[..., events.Event] = getattr(events, kind)
            events.notify(
                self.observer,
                event(self.claim.holder.workflow, self.claim.holder.token, key, *what),
            )

    def as_stored(self, key: str, value: object) -> object:
        """Returns a value as it would come back from the store.

        Raises: `NotEncodable`, which names the key.
        """
        return as_stored(self.checkpointer, self.claim.holder.workflow, key, value)

    async def refresh(self) -> None:
        """Learns what others recorded since the last look."""
        self._looked, skip = self.claim.monotonic(), self._count
        found = await self.claim.insist(
            None, partial(self.checkpointer.load, self.claim.holder.workflow, skip=skip)
        )
        for key, value in found.items():
            if key not in self:
                self._since[key] = value
                self.has_failures = self.has_failures or key.startswith((FAILED, AGAIN))
                self._add_entries((key,))
        self._count = max(self._count, skip + len(found))

    def _add_entries(self, keys: Iterable[str]) -> None:
        """Notes the messages among new records. Signals share the inbox with them. [RUN-SIGNAL]"""
        for key in keys:
            if key.startswith(INBOX) and holds_signals(self, key):
                self.has_signals = True
            elif key.startswith(INBOX):
                insort(self._inbox, key)

    def entries(self, after: str | None, upto: str | None = None) -> list[str]:
        """Returns the keys of the inbox after `after`, and up to `upto`, in order."""
        return self._inbox[
            bisect_right(self._inbox, after or "") : None
            if upto is None
            else bisect_right(self._inbox, upto)
        ]


# The attempts of a step that is tried again: each failure is a record, so the count survives a
# crash. [RUN-STEP-RETRY]


def last_attempt(records: Records[E_contra], key: str) -> tuple[int, Mapping[str, object] | None]:
    """Returns how many records the step has of its attempts, and the last one.

    That is `{kind, message, attempt, due}`. Without a `due` nothing more is tried. `None` begins a
    new round.
    """
    count = 0
    while f"{AGAIN}{count + 1}:{key}" in records:
        count += 1
    # as written below
    return count, cast(
        "Mapping[str, object] | None", records[f"{AGAIN}{count}:{key}"]
    ) if count else None


def given_up(records: Records[E_contra], key: str) -> str | None:
    """Returns the key of the record that says that all attempts of the step have failed, or
    `None`.
    """
    count, last = last_attempt(records, key)
    return f"{AGAIN}{count}:{key}" if last is not None and last["due"] is None else None


def next_attempt(records: Records[E_contra], key: str) -> Wait | None:
    """Returns the wait until the step is tried again, or `None` when no attempt of it has
    failed.
    """
    last = last_attempt(records, key)[1]
    return (
        None
        if last is None or last["due"] is None
        else Wait("time", key, datetime.fromisoformat(str(last["due"])))
    )


def next_record(records: Records[E_contra], key: str) -> str:
    """Returns the key of the next record of the step's attempts."""
    return f"{AGAIN}{last_attempt(records, key)[0] + 1}:{key}"
