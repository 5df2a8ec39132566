"""Holds a step or a child that the workflow may not mean to begin, until its code says so.

`abandoned` and `late` find such calls, and `waiting` keeps them from beginning. The pass then fails
with a `Held` error, as in RUN-HISTORY. Only a pass of a worker holds a call, and not in a cancelled
workflow. An undo, a tag, a `tell` and a call inside a step are never held.
"""
