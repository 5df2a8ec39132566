"""The calls of one pass, and when the pass ends: as soon as no branch can make progress.

[RUN-CLOSED] A pass ends only when no call is in flight. If the workflow function returns, the pass
    waits for the calls in flight, whose failure counts as the workflow's, and cancels the calls
    still waiting. In every other ending the pass cancels the tasks inside calls, and waits for
    those tasks. A cancelled pass, as at a deploy, begins nothing more: no step function, no record,
    no wait, not in a `finally` either. Afterwards every call of the run quietly ends the calling
    task (`Ended`) and writes nothing.

Example of RUN-CLOSED: the function returns while both tasks are open. The pass waits for "mail" and
records its result, and cancels the wait for "rated". Then the workflow finishes.

Reason for RUN-CLOSED: Leftover steps are awaited if the workflow returned, and cancelled otherwise,
so that they cannot write under another worker's claim.

    mailing = asyncio.create_task(run.step("mail", mail))
    rating = asyncio.create_task(run.awaiting("rated", int))
    return "done"

[RUN-SUSPEND-SETTLE] A wait without an answer stops the waiting branch until every other branch of
    the workflow has ended, waits in the run too, or waits for another branch; then the pass
    suspends immediately, and every such wait raises. From then on a call that would begin something
    raises the suspension. A wait cancelled before the suspension is withdrawn.

Reason for RUN-SUSPEND-SETTLE: A wait lets other branches finish. Otherwise a parallel payment would
be cut off before its record on every pass.

[RUN-SUSPEND-OUTSIDE] The pass waits for a branch that awaits anything else (a timer, a thread, a
    network response), up to one lease duration after the last call of the run; then the branch is
    cancelled, and the log names the line. To wait for a branch is to await the branch's task, a
    `TaskGroup`, `gather`, `wait`, `wait_for` or `shield` of tasks, or a future, lock, semaphore,
    event, condition or queue of asyncio to which nothing outside the pass refers.
[RUN-SUSPEND-SHARED] A branch at a lock, semaphore, event, condition or queue that other workflows
    may use is never dropped. The pass waits for the branch; a pass that has to suspend anyway logs
    the line, and the workflow runs again after one lease duration. A replay needing a slot of a
    lock or semaphore which others hold does the same, and never changes the recorded order.
[RUN-SUSPEND-TIMED] A suspending pass records the deadline of each pending timeout and sleep of
    asyncio or anyio, and the workflow is woken then. In later passes the timer has the recorded
    deadline. Once the deadline has passed, the timer fires after the recorded order and newly
    arrived results, and before a step begins. Between a cancellation and `Cancelled` only a
    deadline around a protected step counts; any other deadline passing meanwhile starts over.
    Beside a wait, a sleep longer than a lease does not hold the worker.

Example of RUN-SUSPEND-TIMED: the pass suspends at the wait, and records the deadline of the
timeout. Without a signal the workflow is woken a day after it first came here, also if it was
replayed in between, and runs "remind".

    try:
        async with asyncio.timeout(24 * 3600):
            await run.awaiting("paid", bool)
    except TimeoutError:
        await run.step("remind", remind)

[RUN-SUSPEND-UNTIMED] These timers get no deadline, and the pass logs each when suspending: a timer
    of `call_later` or `call_at`; a timer around no call, after twenty timers of the same function
    in a row, with no end of a call in between; and a timer around a new step for whose retry a
    replay waits.
"""

from durable_flow.runtime._engine.suspension.call import Call, Each, SagaHooks, Stopped, is_gate
from durable_flow.runtime._engine.suspension.calls import Calls
from durable_flow.runtime._engine.suspension.outside import Outside
from durable_flow.runtime.hooks._relay import Ended

__all__ = ["Call", "Calls", "Each", "Ended", "Outside", "SagaHooks", "Stopped", "is_gate"]

Ended.__module__ = "durable_core._engine.suspension"  # stored pickles name this path
