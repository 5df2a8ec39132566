"""Keeps the calls of a `ToolNode` apart, although they are one step.

LangGraph runs the whole node again for each answer, so three approved payments would be made three
times, twice and once. Here each call has its own answers, and the record of a question holds the
outputs of the calls that have ended. Test: `test_each_approved_tool_runs_once`.
"""

# pyright: reportMissingTypeStubs=false, reportUnknownMemberType=false, reportPrivateUsage=false

import copy
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count
from typing import Any, cast  # noqa: TID251 # their signatures have `Any`

from langchain_core.runnables import Runnable, RunnableBinding
from langgraph.prebuilt import ToolNode

from durable_ai._langgraph.interrupts import Interrupts, Unanswered
from durable_ai._packed import packed, unpacked
from durable_ai._replaced import replace_methods


def with_separate_calls(node: Runnable[Any, Any], interrupts: Interrupts) -> Runnable[Any, Any]:
    """Returns a copy of a `ToolNode`, also of one that has `with_config`, or else the node."""
    if isinstance(node, RunnableBinding):
        bound = with_separate_calls(node.bound, interrupts)
        return node if bound is node.bound else node.model_copy(update={"bound": bound})
    return _separated(node, interrupts) if isinstance(node, ToolNode) else node


def _separated(node: ToolNode, interrupts: Interrupts) -> ToolNode:
    """Returns a copy of the node that lets all calls end, and then raises the first question."""
    made, positions = copy.copy(node), count()
    kind = cast(Any, type(node))  # LangGraph's type annotations are incomplete
    ended: dict[str, tuple[object, list[int]]] = {}

    def start(*args: Any, **options: Any) -> Awaitable[object]:
        # A call is identified by its position, because some providers give all calls one id.
        return run_call(str(next(positions)), partial(kind._arun_one, made, *args, **options))

    async def run_call(call: str, work: Callable[[], Awaitable[object]]) -> object:
        if call in interrupts.finished:
            return unpacked(interrupts.finished[call]["output"], interrupts.serde)
        try:
            output, _ = ended[call] = await interrupts.run(work, call)
        except Unanswered as asked:
            return asked
        return output

    def combine(outputs: list[Any], *args: Any, **options: Any) -> Any:
        asked = next((one for one in outputs if isinstance(one, Unanswered)), None)
        if asked is None:
            return kind._combine_tool_outputs(made, outputs, *args, **options)
        for call, (output, taken) in ended.items():
            interrupts.finished[call] = {"output": packed(output, interrupts.serde), "taken": taken}
        raise asked

    replace_methods(made, afunc=made._afunc, _arun_one=start, _combine_tool_outputs=combine)
    return made
