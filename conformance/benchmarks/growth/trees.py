"""The shape of the growth benchmark in which a value is deep."""

from dataclasses import dataclass
from typing import Literal

from conformance.benchmarks.growth.bench import Bench
from conformance.benchmarks.growth.shapes import shape
from durable_flow.runtime import Run

_WORKFLOWS = 100  # so that the time is above the benchmark's floor


@dataclass
class And:
    children: list[And | Or | str]
    kind: Literal["and"] = "and"


@dataclass
class Or:
    children: list[And | Or | str]
    kind: Literal["or"] = "or"


async def nested_filter(depth: int) -> And | Or:
    tree = Or(["first"])
    for number in range(depth):
        tree = Or([tree, str(number)])
    return tree


@shape(6)
async def tagged_tree(bench: Bench, n: int) -> None:
    """Workflows whose step returns a tree of tagged dataclasses, N levels deep."""

    async def body(run: Run) -> object:
        bench.count_calls()
        return (await run.step("tree", nested_filter, n)).kind

    async with bench.working(body):
        await bench.start(body, _WORKFLOWS)
        await bench.until("finish", _WORKFLOWS)
    await bench.expect(body, "or")
