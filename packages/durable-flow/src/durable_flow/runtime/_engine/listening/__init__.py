"""Lets a running pass notice the records that others write to its workflow, by polling.

`Listening` wakes the waits of one pass, and a worker's `Watch` decides when each pass polls. The
special cases are in `timers` and `revived`.

[RUN-SUSPEND-LISTEN] While a pass cannot suspend, because a step runs or a branch waits outside the
    run, the open waits poll the store twice a second. An answer, a signal, a message or the end of
    a workflow, also of a revived child, ends the matching wait, unless the workflow function has
    returned or `Cancelled` is yet to come. A mistyped signal ends no wait beside a step, and a
    child's failure follows RUN-CHILD-SIBLINGS. A cancellation does not wait for a branch at a
    shared lock or queue, or in a sleep of asyncio, unless recorded calls remain to be replayed.
[RUN-LISTEN-TIMER] An open wait whose result was in the store when a timer was due returns before
    the timer ends. A timer is a `run.sleep`, the `timeout=` of another wait, or a timer of asyncio.
    A timer of asyncio waits at most two seconds for the store, and not at all if set and due within
    half a second after another timer has waited.
[RUN-LISTEN-COST] A pass without an open wait or a cancellable step does not poll. However many
    passes of a worker wait, a poll takes at most 110 store calls, and one more for each pass with
    news. Beyond fifty passes and revived children, news that `RecordSearch` does not find is polled
    for in turns. A sleep that ends in a running pass reads the store once, for a cancellation.
"""
