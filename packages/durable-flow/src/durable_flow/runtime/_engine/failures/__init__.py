"""Handles a step that raises an exception that is neither in `failures=` nor retried.

    try:
        await run.step("ship", ship)  # raises once
    except ConnectionError:
        await run.step("refund", refund)  # a retry must not ship after this

Such an exception has no record, so that a retry of the workflow runs the step again. Running the
step again is right only while nothing has followed from the exception. The workflow's next call
decides:

[RUN-CAUGHT] The exception is recorded before any call that may follow from the exception, other
    than a repetition of the step. Every replay raises the exception again. The step's name stays
    free, so a loop can repeat the step. If a repetition succeeds, the step's exceptions are
    recorded only before another exception is, so that a replay counts the same rounds.
[RUN-CAUGHT-CLEANUP] If the exception passes through a `finally` or the end of a `with`, and the
    workflow is retried, a call there does not run. The call runs once the block really ends: after
    the last attempt, or if the workflow catches the exception further out. The exception is
    recorded first. Under `resume`, which retries nothing, the call runs immediately and nothing is
    recorded.

Example of RUN-CAUGHT-CLEANUP: "ship" raises twice, and succeeds in the third attempt. "release"
runs once, after that. If "ship" never succeeds, "release" runs once, after the last attempt.

    try:
        await run.step("ship", ship)
    finally:
        await run.step("release", release)

[RUN-CAUGHT-SIGNAL] The `NotParsed` of a wait that has only signals of the wrong type is treated
    like a step's exception, because a corrected signal would change the next pass.
[RUN-CAUGHT-FINAL] A workflow that raises a recorded exception, or another exception while handling
    the recorded one, is not retried. The step runs again only when the workflow is revived: not
    after a crash, and not for a cancellation. See also [RUN-RETRY-FOLLOWED].
[RUN-CAUGHT-RETURN] A child that catches the exception and returns records it before the parent gets
    the result. So no crash runs the step again after the parent has acted on that result.
[RUN-CAUGHT-UNREAD] An unread exception that has ended a task is still propagating, as is an
    exception in a task group that waits for other tasks. If code has run during the propagation,
    and so may have told other branches, new calls wait and the workflow is retried. The exception
    is recorded after the last attempt, or for a call of a branch that has created the task and is
    woken by the task's end.

Whether the workflow catches the exception further out is not predicted. The cleanup is *postponed*:
the cleanup's calls are *refused*, and so raise the propagating exception, and other new calls wait.
If the function then raises, and is retried, nothing has happened. In any other case the exception
is recorded, and the next pass is due immediately: the next pass replays the exception, and runs the
cleanup.

An exception is *in view* once the workflow can know of the exception, and *due* once a call has
followed from the exception. A due exception is recorded before any work begins. A *bystander* is a
branch that has not got the exception.

An exception that the workflow function raises itself has no record: see [RUN-RETRY-HANDLER].
Tests: `test_caught.py`.
"""
