"""Tests each handshake between workflows, and each advised recovery, in every order.

A *story* is what a client does beside running workers, and how that has to end. It runs once for
each call to the store, in virtual time, and that one call is held back while everything else goes
on. The story must end rightly without an expired lease, a late look or a person's help.

    python -m conformance.scenarios.stories --help

- `library/` has the stories. They are declared with `story`, and act on a `stage` and a `world`.
- `calls` intercepts the store, and `disturbances` stalls a call or crashes its worker.
- `search` runs a story under each disturbance.
- `limitations` has the known limitations that excuse a wrong end.
"""
