"""The clauses that the contract of durable-core 0.9 lacks, for a suite that runs beside it.

[ANY-FORK] A process may fork while its store is open, and the child may open a store of its own. A
    write that returns in either process MUST be stored, also after the other has closed its store.
    A store that cannot ensure this MUST raise instead, when it is opened or at the write.
[ANY-NAMES] Two names that differ in a code point MUST be different names, and no character is
    special. That holds for ids, keys, `once`, queues, tags, limits, steps and workers.
[ANY-MANY] A call MUST NOT stop silently at a page or a batch of the database, nor skip entries of
    the same instant. A page MUST be full up to `limit`, but may end after 1,000 entries, except in
    `newest`. `begin` and `sweep` may do a part, `due` may end after 100 entries, and `start_many`
    and `publish` may raise for a large batch.
[ANY-RANGE] A store MUST keep 30,000 attempts, durations of 50 days, timers of a hundred years,
    fractions of a second, and instants in any time zone. Every write MUST keep a value unchanged,
    and may raise instead for a value above 100 kB. Nothing of an unfinished workflow expires,
    however often its wakeup is delivered or renewed.
[ANY-DICT] Every read MUST return the keys of a dict in the order in which the write returned them.
[ANY-OPENER] The opener of a store's URL MUST pass `queue`, `lease` and `codec` on to the store.
    With `create=False` the opener MUST raise where it would otherwise create a datastore.
[ANY-TOGETHER] Every clause MUST hold after any sequence of calls of any protocols, through any
    number of store objects and processes, and with any codec. Opening or closing one MUST NOT
    disturb the work of the others.
[ANY-UTC] The store's clock MUST be within ten minutes of UTC.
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
[CAT-LOOKUP] `look_up` MUST return the entry that `Catalog.workflows` has for exactly this
    id, and SHOULD ask only the workflow's shard.
[DUR-KEEP-LONG] Heartbeats MUST keep a turn for any number of leases within its budget: the
    claim, the delivery with its counts, the slots, and a wakeup that has come meanwhile.
    They MUST NOT keep it beyond its budget, or for more than a lease after the last one.
[CAT-TAKEN] Each entry MUST be one that `Catalog.workflows` lists as running. Unless the
    page is full, it MUST have each of those that `begin` has taken from the store's queue.
[CKP-FOOTING] A pass has seen a record once `record`, `transact` or `load` of this object has
    returned it during the pass's claim. If the store no longer has that record, or has another
    under its key, the pass's `record`, `transact`, `restart`, `finish`, `pause` and `fail` MUST
    raise `Fenced` and change nothing, and its `renew` and `extend` MUST report a lost claim.
    `transact` MUST NOT run its effect. `release` and `hand_back` MUST work. This holds for each
    turn of a batch, for a loss during the call, and after a call of the pass has raised.
[CKP-FOOTING-KEPT] A pass MUST NOT be fenced for this reason while the store has all that it has
    seen, whichever server answers. After its release, CKP-RELEASE-FINAL applies instead.
[AFF-FIRST] Despite DUR-BEGIN-ALL, a `begin` of another store object that waits SHOULD leave
    the wakeup to the keeper, whose own `begin` then wakes for it.
[AFF-GRACE] The wakeup MUST be left for half a second at most. Then a `begin` that has left
    it MUST wake by itself, and take it.
[AFF-ABSENT] The wakeup MUST NOT be left to a keeper that is full or has stopped, also if
    that happens within the half second.
[AFF-ROOM] A `begin` MUST NOT take a wakeup from behind more left ones than their keeper has
    room for. The room is `limit` less the turns of the keeper's last `begin` that waited.
[AFF-ONLY] A `begin` that does not wait MUST leave nothing. No `begin` may leave a wakeup
    whose workflow has no keeper, or that is in another queue than the keeper's.
[AFF-SAME] A wakeup that is left MUST keep its position and its counts, and MUST NOT hide
    those behind it. Priorities and paused queues apply to the keeper as to any other.
[QUE-VIEW] A view MUST behave as the store would if it were opened for that queue, with the
    same options and optional protocols. The store stays in its own queue.
[QUE-VIEW-WAIT] The `begin` calls of many views MUST be able to wait concurrently, each
    waking for its own queue, and MUST NOT hold up other calls. Views SHOULD share the
    store's connections, also those on which they wait.
[QUE-PUT-BACK] `put_back` MUST act as `hand_back` without a delay, except that the wakeup
    keeps its position in the queue. Its priority counts once, however often it is put back.
[FIL-ABLE] `can_file` MUST do no I/O. While it returns false, as where workflows lie in
    different shards, the other two methods MUST return false and change nothing. They may
    also do so for records of more than 10 MB in all.
[FIL-ATOMIC] All records MUST be added in one commit, in the given order, with the holder as
    their writer. The pass keeps its claim. CKP-RECORD-DURABLE, CKP-RECORD-LAPSED and
    CKP-RECORD-REFUSED hold, and the pass has seen its new records as in CKP-FOOTING.
[FIL-FINISHED] Each of `finished` MUST then be as if a pass of the holder's worker had just
    finished it: for `result`, a waiting `watch`, the catalog, retention, and later starts.
    A wakeup or a claim that such an id had before stays as it is.
[FIL-TAKEN] If one of `finished` has any record, or the holder's workflow has a key of
    `records`, the call MUST return false and change nothing, in every interleaving.
[FIL-REPEAT] Despite FIL-TAKEN, if the holder has written the last key of `records`, the
    call MUST return true and change nothing.
[FIL-FENCED] By a pass that is superseded or released, or that CKP-FOOTING fences, the call
    MUST raise `Fenced` and change nothing.
[FIL-VALID] The call MUST raise `ValueError` if `records` is empty or has a key that a start
    or an end writes (`input`, `life:`, `life:start`, `parent:`, `cancel:`, `outcome:`), if
    any key is that of a message, if a history does not end in `outcome:`, or if `finished`
    names the holder's workflow. `durable_core.backend.filing` checks this.
[FIL-RESTART] In one commit the call MUST change the records as `restart` does with `value`
    and `after`, then add `records` and `finished` as `file` does, and end the turn as
    `pause` does with `due` and `waiting`. `records` may be empty. If it returns false or
    raises `NotEncodable`, the turn goes on.
[FIL-RESTART-REPEAT] DUR-RESTART-FENCED and DUR-RESTART-ONCE hold. A repeat returns true.
"""
