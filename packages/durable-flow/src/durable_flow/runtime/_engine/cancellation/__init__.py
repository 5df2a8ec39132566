"""How a cancellation reaches the workflow: as `Cancelled`, from the same call in every replay.

`cancel()` only writes the record `cancel:`. The engine does the rest, in three stages:

1. **Notice.** `Cancellation` finds the record at the start of a pass, or before a later call. From
   then on only the steps of a cleanup begin (see `cleanups`): each other new call waits at `Gate`.
2. **Choose.** When all branches wait, the pass suspends. `Chooser` cancels the children, and
   once the children and the cleanup steps have ended records `cancelled:`, which names the call
   that will raise.
3. **Deliver.** Each later pass replays the history. `Targets` sends the chosen call to the gate,
   and all calls that had no result at the time of the choice. When the workflow is idle, `Delivery`
   raises `Cancelled` in the chosen call. The next time the workflow is idle, the other calls
   continue, or raise `Cancelled` too: see `strays`. `Waker` reaches the branches that are in no
   call, and `Reaction` finds out if the workflow ignores the exception.

The first pass does not raise, because the branches may have got further than in a replay.

| word | meaning |
| --- | --- |
| *cleanup* | the application's code in `except`, `finally` or `__exit__`, and not a framework's |
| *protected* step | a step of a cleanup, which runs although the workflow is cancelled |
| call *at the gate* | a call that may not go on until one call has raised `Cancelled` |
| *chosen* call | the call that raises `Cancelled` first |
| *stray* | a branch of a cancelled workflow that has not received `Cancelled` |

[RUN-CANCEL] After `cancel` no wait begins, and no step outside a cleanup. Running calls finish.
    When no branch can proceed, one call raises `Cancelled`: the same call on every pass, even if
    the call's answer has come since. The next calls of that branch run as usual. If the workflow
    function lets `Cancelled` propagate, the workflow ends as cancelled, and `result` reports the
    cancellation. If the function returns, the workflow has finished. A running pass checks for a
    cancellation at the next call, if the last check is at least a twentieth of the lease duration
    old. An `at_most_once` step whose outcome is unknown raises `OutcomeUnknown` instead of
    `Cancelled`.

Example of RUN-CANCEL: `cancel` comes while "charge" runs. That step finishes, "ship" raises
`Cancelled` without running, and "refund" runs. The workflow ends as cancelled; without the `raise`
it would finish.

Reason for RUN-CANCEL: The point of cancellation is recorded. Parallel steps get further in some
passes than in others, and the cleanup must be the same on each.

    try:
        await run.step("charge", charge)
        await run.step("ship", ship)
    except Cancelled:
        await run.step("refund", refund)
        raise

[RUN-CANCEL-FAILED] A failed workflow and its failed children are retried in order to receive the
    cancellation. If the workflow function fails because a call has failed, or has returned a value
    that cannot be parsed, that call raises `Cancelled`. If the function fails in another way before
    receiving `Cancelled`, the children are cancelled, and the workflow ends as cancelled with a
    warning, unless RUN-CANCEL-REFUSED keeps it failed.
    If the function does not read all recorded
    results, the workflow first gets five attempts, because another version of the code may read all
    results. A failure in or after a cleanup leaves a failed workflow too.

Example of RUN-CANCEL-FAILED: "ship" has used up its attempts, and the workflow has failed. After
`cancel` the workflow runs again: "ship" raises `Cancelled`, "refund" runs, and the workflow ends as
cancelled.

    await run.step("charge", charge)
    try:
        await run.step("ship", ship, retry=Retry(attempts=3))  # for 3 seconds
    except Cancelled:
        await run.step("refund", refund)
        raise

[RUN-CANCEL-CHILD] To a cancelled parent, a cancelled child that fails counts as cancelled. So the
    parent gets `Cancelled`, and runs no fallback. The child stays failed, and can be revived after
    the parent has ended.
[RUN-CANCEL-RACE] If `Cancelled` ends a task in `asyncio.wait`, and the workflow does not read the
    task's result, the workflow's next call or `return` raises `Cancelled`. So a cancelled call is
    never mistaken for the winner of a race. A protected step runs first, unless `Cancelled` has
    landed in the step's own `except` block.
[RUN-CANCEL-BRANCHES] Each branch that exists when `Cancelled` is first raised gets `Cancelled` too,
    at its next call that has no result: the same call on every pass. So do the branches that it
    creates until then. A branch is exempt if it has got `Cancelled` from a task that it created, if
    its task is cancelled, or while it is in a cleanup or a shield. A workflow function that ends
    waits for the cleanup steps of all branches that get `Cancelled`. If no call is left, a branch
    still waiting at a lock, a queue, an event or a future of the workflow gets `Cancelled` there.
    So does a cleanup waiting for such a branch, with a warning in the log.

Example of RUN-CANCEL-BRANCHES: `cancel` comes while both branches wait. Each gets `Cancelled` at
its wait and frees its booking, although `gather` raises with the first. Nothing is paid, and the
workflow ends as cancelled after both cleanups. With `return_exceptions=True` the function has got
`Cancelled` from its own tasks, and has to raise it: see RUN-CANCEL-WENT-ON.

    async def book(name):
        try:
            await run.awaiting(f"{name} confirmed", bool)
            await run.step(f"pay {name}", pay, name)
        except Cancelled:
            await run.step(f"free {name}", free, name)
            raise

    await asyncio.gather(book("hotel"), book("flight"))

[RUN-CANCEL-AGAIN] An iteration that begins with a cancellation, and returns `Again` without any
    call but `run.input`, ends as cancelled.
[RUN-CANCEL-AGAIN-DEADLINE] So does an iteration that returns `Again` after it has got the
    `Cancelled` of its deadline. After a plain `cancel` the next iteration begins.
"""
