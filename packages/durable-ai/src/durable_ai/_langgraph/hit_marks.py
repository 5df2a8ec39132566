"""Marks the histories in which each hit of LangGraph's cache has a record.

A stored history may have no record of its hits, and gets no step for an early read then. In an
unmarked history that is cancelled, a worker before 0.16 also takes any entry for such a hit, and
may skip a cleanup. So the marks are written for as long as those workers can share the store.
Neither kind of mark is a call. Tests: `test_cancel_after_a_cached_failure.py`.
"""

from typing import Never

from durable_ai._exact import METADATA
from durable_ai._past import record_of
from durable_core import keys
from durable_core.run import Run
from durable_core.run.current import history_of, hooks_of

# Among the writes in the record of a graph's input. With two items it would be read as changes.
GRAPH_MARK = [METADATA, "hits", "recorded"]
# An `@entrypoint` has no such record, so one of its steps marks the whole history. A checkpoint is
# the one record that a step function may add, without a crash test missing it on replay. No step
# is named as the input is, and tools hide the checkpoints of a name that has its record.
_HISTORY_MARK = f"{keys.CHECKPOINT}1:{keys.INPUT}"


class HitMarks:
    """Reads and writes the marks, during one call of `run_graph`."""

    def __init__(self, run: Run[Never]) -> None:
        self._run = run
        self._is_marking = False

    def covers(self, graph: str) -> bool:
        """Returns whether the graph or function of this name has had no hit without a record."""
        if _HISTORY_MARK in history_of(self._run):
            return True
        writes = record_of(self._run, f"{graph}/input")
        return isinstance(writes, list) and GRAPH_MARK in writes

    async def ensure(self, graph: str) -> None:
        """From inside a step, marks the history unless a hit may have led to a result ahead."""
        if self._is_marking or self.covers(graph) or self._run.unasked:
            return
        self._is_marking = True
        await hooks_of(self._run).notes.note(_HISTORY_MARK, GRAPH_MARK)
