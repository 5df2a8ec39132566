"""Notices the I/O of a workflow function, for `fail_on_io=True`.

A crash test watches only runs after a crash. No step function runs in those, the store is in
memory, and imports and caches have had their first use. So what I/O is left repeats on each replay.
`simulate` has its own choice of runs, in `_simulation.outside`.

`search` chooses the runs, and `hook` sees their calls. `kinds` says which calls are I/O, `origins`
which lines have led to them, and `excuses` which lines the source allows.
"""
