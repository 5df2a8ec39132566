"""The order in which parallel calls return: chosen once, recorded, and repeated on every pass.

A call that has a result is *parked*. When the pass is quiet, one parked call is *released*, and the
workflow does all that follows from the release before the next call is released. So the path of the
workflow depends on the order of releases alone, and the engine records that order. Why not use the
order of the results in the store: a sleep has no result, an answer may arrive while the pass does
not look, and parallel writes may be confirmed in another order than stored.

The order is a list of *events*, such as the return or the cancellation of a call. A call's own
exception counts as a return. An event's *position* is its index. When the code has changed, a
replay may *stall*: no branch can proceed, and the next event has not happened.

| a call is | when |
| --- | --- |
| *known* | a record of the order names it |
| *expected* | its end has a position that the replay has yet to reach |
| *added* | a replay makes it, but a deploy has introduced it |
| *early* | it is added, and has lost to events that are yet to be replayed: it waits for them |
| *inline* | it returns without being parked, as in a history that has no order |

[RUN-ORDER] Parallel calls return, raise and finish being cancelled one at a time, and in the same
    order on every pass. The order is recorded before a step function or a record depends on the
    order, and before the pass suspends or returns. Of the results that arrived between two passes,
    the result stored first wins; then come messages and signals, in the order of the inbox; then
    timers, by deadline.
[RUN-ORDER-READ] Among waits that have no position in the order, a wait ranks by the signal or
    message that it has read, also if an earlier pass has recorded the read. Once its deadline has
    passed, any other record of a wait ranks behind the signals and messages stored before it.
[RUN-ORDER-ALONE] A call that overlaps with no other call, and is not cancelled, adds no record of
    the order, unless it fails without a record beside another task, or follows such a failure. But
    if other branches run meanwhile, or alternate with the call at a lock, one empty record marks
    the history as ordered: see RUN-ORDER-OLD.
[RUN-ORDER-FIRST] A history has its order before a call records anything beside another branch, even
    if that branch has yet to make a call. So a crash after the first record of a race does not
    decide the race.
[RUN-ORDER-LOSER] A call without a result does not begin before the recorded order has been
    replayed. So the function of a step that lost a race and was cancelled does not run again.
[RUN-ORDER-CHANGED] A call missing from the recorded order is new: the call runs, and is inserted. A
    call that the workflow no longer makes is skipped once no branch can proceed. Insertion and skip
    are recorded, and so happen once. Nothing is skipped while a new step waits for a retry or for a
    limit. A new call stays behind the events inserted between its beginning and its return. A new
    call that is cancelled ends in place of the cancelled calls that the same branch no longer
    reaches.

Example of RUN-ORDER-CHANGED: the history says that "b" returned before "a". A deploy adds "audit"
and removes a third parallel step. In the next pass "audit" runs, once, and the removed step is
skipped. "b" still returns before "a".

    await run.step("audit", audit)  # added
    await asyncio.gather(run.step("a", a), run.step("b", b))

[RUN-ORDER-FAILED] If a step fails and then succeeds on retry, the retry does not wait for
    cancellations that the failure caused. A step that only ends after a failure without a record
    adds nothing to the recorded order. A stored history may have the failure in its
    order anyway. If the failed step now succeeds, the cancellations directly after the failure are
    skipped immediately, unless repeated. Later cancellations are skipped once a new timer has
    fired without causing them, unless a new call is open.

Example of RUN-ORDER-FAILED: a `TaskGroup` runs the step "pay" and waits for "approval". "pay"
raises once, so the group cancels the wait. In the retry "pay" succeeds, and the wait stays open.

[RUN-ORDER-OLD] In a history without an order, recorded calls return without waiting, as when the
    history was written. The pass records this way of returning too, so an answer arriving later
    changes nothing. A history gets the first record of the order before a call begins beside
    another call.
"""
