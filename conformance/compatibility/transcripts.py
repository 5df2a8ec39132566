"""Run with the code of a release: leaves a workflow with a large record and a stream.

    python -m conformance.compatibility.transcripts COMMAND LAYOUT URL

work      runs the workflow until it waits, and is killed
report    prints what the release reads from the store

Redis keeps the time of a large record in a further field. On Postgres, migration 15 lets the
numbers of a stream skip values.

The fixtures hold its history: leave the calls of the workflow as they are.
"""

from __future__ import annotations

from typing import Never

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY
from conformance.compatibility.writing import die, run_command
from durable_flow.runtime import Again, Run, Worker, last_told, start, tell

WORKFLOW = "transcript/1"
READER = "reader/1"  # its input is the number of the last entry, as a client would keep it

PAGES = 3


class Typist:
    """The workflow. Each of its two iterations publishes its pages, and records a large text.

    Attributes:
        typed: The iterations whose large step has run.
    """

    def __init__(self) -> None:
        self.typed: list[str] = []

    async def transcript(self, run: Run[Never]) -> object:
        """Returns the second text."""
        part = await run.input(str)
        for page in range(PAGES):
            await run.tell(f"page {page}", f"{part} {page}")
        text = await run.step("type", self._type, part)
        if part == "final":
            return text
        await run.awaiting("approved", bool)
        await run.tell("length", len(text))
        return Again("final")

    async def _type(self, part: str) -> str:
        self.typed.append(part)
        tell(f"{part} typed")
        return text_of(part)


def text_of(part: str) -> str:
    """Returns a text of over 4 KiB."""
    return f"{part} " * 1_000


async def work(layout: Layout, url: str) -> None:
    """Runs the workflow until it waits, and kills this process."""
    async with layout.open(url) as store:
        await start(store, WORKFLOW, "draft")
        await Worker(store, name="old worker").settle({"transcript": Typist().transcript})
        assert (await store.checkpointer.load(WORKFLOW))["type"] == text_of("draft")
        last = await last_told(store, WORKFLOW, step="type")
        assert last is not None
        await start(store, READER, last.number, delay=CENTURY)
        die()


if __name__ == "__main__":
    run_command(work, None)
