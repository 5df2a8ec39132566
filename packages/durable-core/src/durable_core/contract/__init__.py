"""The store contract: what every store must do, and the values that cross the interface.

The protocols have three levels, which `LEVELS` lists:

1. What core's engine needs. Every store has these.
2. What flow's features need. Without one of these, a feature or a safeguard is missing.
3. What only makes a store faster. Without one of these, the other levels do the same work.

A clause is a line that begins with an id in brackets. Ids are never reused or renamed. These rules
hold for every method here.

[ANY-CLOCK] The store's clock is the only clock: durations cross the interface, and where an instant
    must, the instant is by the store's clock. The engine's clock within a pass is `Pass.at` plus
    monotonic time since the claim was granted.

Reason for ANY-CLOCK: The store's clock counts, because a worker whose clock is ahead would see
every lease as expired.

[ANY-REPEAT] Every write MUST be safe to repeat. Repeated by the store's own client after a lost
    reply, a write returns the same result. Repeated by the caller, a write leaves the same state;
    only `publish`, and `append` and `deliver` without `once`, may add entries again, `discard` and
    `delete` return the amount that this call removed, `make_due` may cause one extra delivery, and
    a second `claim` is refused until the lease expires.

Reason for ANY-REPEAT: A reply can be lost after the write, and drivers resend silently. That must
not duplicate a message or lock a worker out of its own claim.

[ANY-VALID] Bad input MUST be refused with `ValueError` before anything is done, by the same rules
    in all stores: see `durable_core.keys`. Human-readable text (a reason, a traceback, the name of
    a worker) is never refused: the text MUST be kept as returned by `durable_core.keys.storable`.
[ANY-POSITIONAL] Parameters are positional-only and attributes are properties, so that a store may
    use other names.
[ANY-HOME] A store belongs to the process and the event loop that opened the store. A call from a
    forked process, from another event loop or from another thread MUST raise `Misconfigured`
    immediately, and change nothing.
[ANY-FORK] A process may fork while its store is open, and the child may open a store of its own. A
    write that returns in either process MUST be stored, also after the other has closed its store.
    A store that cannot ensure this MUST raise instead, when it is opened or at the write.

Reason for ANY-FORK: Steps use `multiprocessing`, and servers fork their workers. The child inherits
a driver's notes of its locks and threads, but neither the locks nor the threads.

[ANY-ENDS] Every call MUST end within a time that the store documents, with a result or an error,
    even if the server is frozen, the network drops packets, or another client holds a lock.
[ANY-NAMES] Two names that differ in a code point MUST be different names, and no character is
    special. That holds for ids, keys, `once`, queues, tags, limits, steps and workers.
[ANY-MANY] A call MUST NOT stop silently at a page or a batch of the database, nor skip entries of
    the same instant. A page MUST be full up to `limit`, but may end after 1,000 entries, except in
    `newest`. `begin` and `sweep` may do a part, `due` may end after 100 entries, and `start_many`
    and `publish` may raise for a large batch.

Reason for ANY-MANY: Callers ask for pages of up to 1,000, and take a shorter page for the last.

[ANY-RANGE] A store MUST keep 30,000 attempts, durations of 50 days, timers of a hundred years,
    fractions of a second, and instants in any time zone. Every write MUST keep a value unchanged,
    and may raise instead for a value above 100 kB. Nothing of an unfinished workflow expires,
    however often its wakeup is delivered or renewed.
[ANY-DICT] Every read MUST return the keys of a dict in the order in which the write returned them.

Reason for ANY-DICT: A workflow that loops over a step's result must see the same order in a replay.
A codec may sort the keys, but a JSON column that sorts them afterwards breaks this.

[ANY-UTC] The store's clock MUST be within ten minutes of UTC.

Reason for ANY-UTC: Workflows compare `run.now` with instants from outside, such as a deadline.

[ANY-OUTAGE] During an outage a call MUST raise or be right: the driver's error never becomes an
    empty result, a success, or a refusal such as `Fenced`. Only `claim`, `next_delivery` and
    `begin` may return nothing instead, because workers ask again.
[ANY-RECOVER] After an outage the same instance MUST work again, without being reopened. The first
    calls may still raise.
[ANY-WHOLE] A write that is cancelled or fails MUST be whole or absent, apart from DUR-SPLIT-ORDER,
    and a repeat completes the write. A call MUST NOT disturb concurrent or later calls, wherever
    and however often it is cancelled: each gets its own reply, and a write that returns is stored.
[ANY-WHOLE-LARGE] A write that removes records MUST be whole or absent however many there are, and
    leave nothing of what it removes.
[ANY-KILLED] The write of a process that is killed MUST be whole or absent, as in ANY-WHOLE. Other
    clients MUST work again without a repair, though their first calls may raise.
[ANY-WAITERS] 200 concurrent calls of one store object MUST be able to wait, in each method that
    takes `wait`. Each returns for its own event, and none holds up a call that does not wait.
[ANY-RACE] A write MUST keep its clauses when another client writes between two of its requests. In
    particular, no acknowledgement loses a wakeup that arrives during the call. A read of one
    workflow's records, result, stream or tags MUST show them as they were at one instant
    between the call and its return.
[ANY-REFUSALS] A call that is refused or finds nothing MUST NOT keep a connection, a lock or an open
    transaction.
[ANY-OPENER] The opener of a store's URL MUST pass `queue`, `lease` and `codec` on to the store.
    With `create=False` the opener MUST raise where it would otherwise create a datastore.
[ANY-TOGETHER] Every clause MUST hold after any sequence of calls of any protocols, through any
    number of store objects and processes, and with any codec. Opening or closing one MUST NOT
    disturb the work of the others.

Reason for ANY-TOGETHER: Many faults need two features, two clients or a later request. The suite
compares a store with the memory store, which is only one right store. Every store is free in:

- Tokens, receipts, and the numbers of messages and stream entries, as long as they rise or differ.
- The instant of a write, within the time that the call took, and to the millisecond.
- Which due workflows `begin` takes and how many, within SCH-NEXT-OLDEST. The position of a wakeup
  after `prioritize`, after a lease expiry, and with an `ahead` of both the start and the call.
- The queue and the delay of a workflow that was woken before its start.
- What becomes of a wakeup from `make_due` in another queue than the workflow's.
- Whether a finished workflow keeps a wakeup that came during or after its last pass.
- Which of two refusals is raised, if both apply.
- Whether other calls of a pass than `record`, `transact`, `extend` and `renew` are heartbeats.
  Whether a shorter `alive` shortens a lease, and whether slots come back with an expired claim.
- The listed state of a workflow that is in another queue, is taken but not held, or sleeps with an
  attempt above one. `moved` between STA-AGAIN and the next pass.
- The writer of a record that a restart keeps.
- Whether the catalog shows the waits and the failure of a pass that STA-ENDING has released.
- Whether `enter` and `acquire` refuse a pass whose claim ends during the call.
- Whether a step that enters a limit both with `keep` and without has one slot or two.
- Whether the timer of LIM-NEXT wakes a waiter that is running, and whether a waiter that has not
  asked since its wakeup is woken again.
"""

from collections.abc import Mapping

from durable_core.contract._features.catalog import (
    Catalog,
    Locator,
    NameCatalog,
    RecordSearch,
    Roster,
    Tags,
)
from durable_core.contract._features.doubles import OwnClock, StandIn
from durable_core.contract._features.limits import KeptSlots, Places, WaitList, Withdrawals
from durable_core.contract._features.queues import NamedQueue, Queues, QueueViews
from durable_core.contract._features.safeguards import Coded, Footed, Guarded, HidingCodec
from durable_core.contract._features.starts import Prioritizer, Reviver, Starter
from durable_core.contract._features.streams import Streams
from durable_core.contract._features.transactions import (
    CommitExplainer,
    Guest,
    GuestPublisher,
    Host,
    JoinedReader,
    Joiner,
    SingleWriter,
    WorkflowLocks,
)
from durable_core.contract._offers import offers
from durable_core.contract._required.checkpointer import CheckpointCodec, Checkpointer
from durable_core.contract._required.durable import Client, Durable
from durable_core.contract._required.scheduler import Scheduler
from durable_core.contract._speed.catalog import (
    CountEstimator,
    ExistenceCheck,
    Lookup,
    QueueCatalog,
    QueueEstimator,
    StartOrder,
    TakenCatalog,
)
from durable_core.contract._speed.reads import (
    Excerpts,
    StartReporter,
    StreamEnd,
    ValueSearch,
    Watchable,
    Watcher,
)
from durable_core.contract._speed.workers import Affinity, Filer, Finisher, JoinedAge, Pipelined
from durable_core.contract._values import (
    Delivery,
    Description,
    E,
    E_contra,
    Encoded,
    Entry,
    Failed,
    Failure,
    Finished,
    HasDetails,
    KeptSlot,
    LimitSeen,
    Listed,
    Minute,
    NameSeen,
    Pass,
    Published,
    QueueSeen,
    Recorded,
    Slot,
    Standing,
    Start,
    State,
    T_co,
    Torn,
    Turn,
    Value,
    Wait,
    Word,
    WorkerProfile,
    WorkerSeen,
    Written,
)

__all__ = [
    "LEVELS",
    "Affinity",
    "Catalog",
    "CheckpointCodec",
    "Checkpointer",
    "Client",
    "Coded",
    "CommitExplainer",
    "CountEstimator",
    "Delivery",
    "Description",
    "Durable",
    "E",
    "E_contra",
    "Encoded",
    "Entry",
    "Excerpts",
    "ExistenceCheck",
    "Failed",
    "Failure",
    "Filer",
    "Finished",
    "Finisher",
    "Footed",
    "Guarded",
    "Guest",
    "GuestPublisher",
    "HasDetails",
    "HidingCodec",
    "Host",
    "JoinedAge",
    "JoinedReader",
    "Joiner",
    "KeptSlot",
    "KeptSlots",
    "LimitSeen",
    "Listed",
    "Locator",
    "Lookup",
    "Minute",
    "NameCatalog",
    "NameSeen",
    "NamedQueue",
    "OwnClock",
    "Pass",
    "Pipelined",
    "Places",
    "Prioritizer",
    "Published",
    "QueueCatalog",
    "QueueEstimator",
    "QueueSeen",
    "QueueViews",
    "Queues",
    "RecordSearch",
    "Recorded",
    "Reviver",
    "Roster",
    "Scheduler",
    "SingleWriter",
    "Slot",
    "StandIn",
    "Standing",
    "Start",
    "StartOrder",
    "StartReporter",
    "Starter",
    "State",
    "StreamEnd",
    "Streams",
    "T_co",
    "Tags",
    "TakenCatalog",
    "Torn",
    "Turn",
    "Value",
    "ValueSearch",
    "Wait",
    "WaitList",
    "Watchable",
    "Watcher",
    "Withdrawals",
    "Word",
    "WorkerProfile",
    "WorkerSeen",
    "WorkflowLocks",
    "Written",
    "offers",
]

LEVELS: Mapping[int, tuple[type, ...]] = {
    1: (Checkpointer, Scheduler, Client, Durable, CheckpointCodec),
    2: (
        Starter,
        Reviver,
        Prioritizer,
        Catalog,
        Tags,
        Locator,
        NameCatalog,
        Roster,
        RecordSearch,
        Streams,
        Places,
        KeptSlots,
        WaitList,
        Withdrawals,
        Queues,
        NamedQueue,
        QueueViews,
        Joiner,
        JoinedReader,
        Guest,
        Host,
        SingleWriter,
        WorkflowLocks,
        CommitExplainer,
        GuestPublisher,
        Footed,
        Guarded,
        Coded,
        HidingCodec,
        OwnClock,
        StandIn,
    ),
    3: (
        Finisher,
        Filer,
        Affinity,
        Pipelined,
        JoinedAge,
        Excerpts,
        ValueSearch,
        Watcher,
        Watchable,
        StreamEnd,
        StartReporter,
        Lookup,
        ExistenceCheck,
        StartOrder,
        TakenCatalog,
        QueueCatalog,
        CountEstimator,
        QueueEstimator,
    ),
}
"""The protocols of each level."""
