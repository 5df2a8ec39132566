"""Child workflows: starting a child, awaiting the end, and reviving a failed child.

[RUN-CHILD] A child is started once, and the child's end reaches the parent whatever becomes of any
    worker. If the child failed permanently, was cancelled or was deleted, the call raises
    `StepFailed` with the kind "Failed", "Cancelled" or "Deleted". When the parent is cancelled, so
    is every unfinished child, and the parent receives `Cancelled` once the children have ended. If
    a child finished anyway, the parent gets the result. A child that has not ended when the parent
    returns is cancelled too. When a child's failure makes the parent fail, reviving the parent lets
    the child run again, and the child's new end counts.

Example of RUN-CHILD: if the child fails permanently, the call raises `StepFailed` with the kind
"Failed", and "refund" runs. If the parent is cancelled instead, the child is cancelled and cleans
up first. Then the call raises `Cancelled`, and "refund" does not run.

Reason for RUN-CHILD: The parent is notified before the child ends. In the other order, a crash in
between would leave the parent waiting forever.

    try:
        await run.child("shipment", "shipment/42", returns=str)
    except StepFailed:
        await run.step("refund", refund)

[RUN-CHILD-QUEUE] A child with `queue` runs in that queue, and is cancelled and revived there.
[RUN-CHILD-OPTIONS] A child has the `deadline` and the `tags` of its call, as from `start`. A
    duration counts from each child's own start. At the deadline the child is cancelled, and the
    call raises `StepFailed` after the child's cleanup. An invalid option starts no child.
[RUN-CHILD-LOST] If a store has lost the start of a child and kept the parent's record of it, the
    parent starts the child again only at an operator's request. It does so as it next suspends, if
    the call still waits then. One request starts the child once. A lost report of a child's end can
    be repeated from the store, without running the child again.
[RUN-CHILD-LINK] On a `Footed` store that is a `Starter`, a child's input names the parent's call in
    the same commit. So a child keeps its parent if the store loses writes during the start. A
    subclass that overrides `arrive` gets the input there instead, without the parent.

Reason for RUN-CHILD-LOST: An unknown child may also have finished and passed its retention. It
would then run twice.
"""
