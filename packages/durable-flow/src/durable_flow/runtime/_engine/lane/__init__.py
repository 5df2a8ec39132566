"""Gives a pass its own queue of callbacks, timers and tasks on the shared loop: its *lane*.

A workflow function sees the application's event loop, so locks, pools and clients work inside and
outside the function. But work scheduled in the context of a pass goes to the pass's lane: see
`host`. So the engine knows when the pass is quiet, which tasks and timers the pass has, and what
has woken the pass.
"""
