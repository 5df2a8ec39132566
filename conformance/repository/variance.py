"""Assignments that a user's type checker has to accept. Nothing runs this file.

A type checker infers the variance of `class Box[T]`, and one new attribute can make it invariant.
"""

from typing import Never

import durable_core
from durable_core import Completed, Durable, Entry, Finished
from durable_core.contract import Published
from durable_flow import Again, BlockingRun, Entity, JobHandle, Run, RunInfo, Saga, Workflow
from durable_flow.graph import Node
from durable_flow.testing import Ended, Survived
from durable_split import SplitDurable


def widen_values(
    again: Again[int],
    completed: Completed[int],
    entry: Entry[int],
    finished: Finished[int],
    published: Published[int],
) -> tuple[Again[object], Completed[object], Entry[object], Finished[object], Published[object]]:
    return again, completed, entry, finished, published


def widen_results(
    handle: JobHandle[int],
    info: RunInfo[int, int],
    node: Node[int],
    ended: Ended[int],
    survived: Survived[int],
) -> tuple[
    JobHandle[object], RunInfo[object, object], Node[object], Ended[object], Survived[object]
]:
    return handle, info, node, ended, survived


def narrow_inputs(
    workflow: Workflow[object, int], entity: Entity[object, int, int]
) -> tuple[Workflow[int, object], Entity[int, object, object]]:
    return workflow, entity


def forget_effects(
    small: durable_core.Run[int],
    run: Run[int],
    blocking: BlockingRun[int],
    store: Durable[int],
    split: SplitDurable[int],
) -> tuple[
    durable_core.Run[Never], Run[Never], BlockingRun[Never], Durable[Never], SplitDurable[Never]
]:
    return small, run, blocking, store, split


def widen_saga(saga: Saga[Run[int]]) -> Saga[Run[Never]]:
    return saga
