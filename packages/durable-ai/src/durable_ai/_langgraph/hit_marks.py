"""Marks the graphs in whose history each hit of LangGraph's cache has a record.

A stored history without the mark may have no record of its hits, and gets no step for an early
read. Tests: `test_early_reads.py`.
"""

from typing import Never

from durable_ai._exact import METADATA
from durable_ai._past import record_of
from durable_flow.runtime.run import Run

# The mark is an extra entry among the writes in the record of a graph's input. It has three items,
# because an entry with two would be read as recorded changes.
GRAPH_MARK = [METADATA, "hits", "recorded"]


def is_marked(run: Run[Never], graph: str) -> bool:
    """Returns whether the history of this graph has the mark, and so records each cache hit."""
    writes = record_of(run, f"{graph}/input")
    return isinstance(writes, list) and GRAPH_MARK in writes
