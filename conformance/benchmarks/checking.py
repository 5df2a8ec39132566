"""Measures the CPU time of `durable check` on generated projects, and on ones of twice the size.

Each workflow has a step and a helper of its own, and one mistake. The time includes the start of
the command.
"""

import argparse
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

IMPORTS = """
import asyncio, time
from durable_core import Retry, StepFailed
from durable_flow.runtime import Run
from durable_flow import workflow
"""
WORKFLOW = """
async def charge_{number}(item: str) -> str:
    return item

async def attempt_{number}(run, item):
    {first_line}
    try:
        return await run.step(f"charge {number} {{item}}", charge_{number}, item, retry=Retry())
    except StepFailed as failed:
        return failed.message

@workflow
async def order_{number}(run: Run, items: list[str]) -> list[str]:
    print(time.time())
    try:
        return await asyncio.gather(*(attempt_{number}(run, item) for item in items))
    except asyncio.CancelledError:
        await run.step("refund", charge_{number}, "refund")
        raise
"""


@dataclass(frozen=True)
class Shape:
    name: str
    per_file: int
    is_chain: bool = False


SHAPES = [
    Shape("ten workflows in each file", per_file=10),
    Shape("all in one file", per_file=sys.maxsize),
    Shape("each helper calls the one before it", per_file=sys.maxsize, is_chain=True),
]


def write_project(folder: Path, shape: Shape, workflows: int) -> None:
    for first in range(0, workflows, shape.per_file):
        parts = [IMPORTS]
        for number in range(first, min(first + shape.per_file, workflows)):
            is_linked = shape.is_chain and number > first
            line = f"await attempt_{number - 1}(run, item)" if is_linked else "pass"
            parts.append(WORKFLOW.format(number=number, first_line=line))
        (folder / f"orders_{first}.py").write_text("".join(parts), "utf-8")


def cpu_of_children() -> float:
    times = os.times()
    return times.children_user + times.children_system


def measure(shape: Shape, workflows: int) -> float:
    with TemporaryDirectory() as folder:
        write_project(Path(folder), shape, workflows)
        command = [sys.executable, "-m", "durable_console", "check", folder]
        before = cpu_of_children()
        checked = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (checked.returncode, checked.stdout.count(" DUR")) == (1, workflows), checked.stderr
        return cpu_of_children() - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workflows", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    sizes = options.workflows, 2 * options.workflows
    print(f"| Project | {sizes[0]:,} workflows, s | {sizes[1]:,} workflows, s | ratio |")
    print("| --- | --- | --- | --- |")
    for shape in SHAPES:
        small, large = [
            median(measure(shape, size) for _ in range(options.rounds)) for size in sizes
        ]
        print(f"| {shape.name} | {small:.1f} | {large:.1f} | {large / small:.1f} |")


if __name__ == "__main__":
    main()
