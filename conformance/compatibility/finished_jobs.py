"""Run with the code of a release: leaves jobs that have ended in one commit.

    python -m conformance.compatibility.finished_jobs COMMAND LAYOUT URL

work      runs the jobs into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the name and the arguments of the job as they are.
"""

from typing import Never

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_core import Durable
from durable_core.contract import Finisher
from durable_flow import BlockingClient
from durable_flow.runtime import Worker

# Each has ended in its first attempt, so the worker has used the store's `finish_with`.
TEXTS = {"1": "tea", "2": "naïve ☃", "3": ""}


class Labels:
    """The job, which returns its text as a list. `printed` has the text of each call."""

    def __init__(self) -> None:
        self.printed: list[str] = []

        @BlockingClient("memory://").job(name="label")
        async def label(text: str) -> list[str]:
            self.printed.append(text)
            return list(text)

        self.workflow = label.workflow

    async def run_all(self, store: Durable[Never]) -> None:
        """Enqueues the jobs, and runs what is due."""
        for key, text in TEXTS.items():
            await self.workflow.start(store, key, {"text": text})
        await Worker(store, name="worker", limit=1).settle([self.workflow])


async def work(layout: Layout, url: str) -> None:
    """Runs the jobs, and kills this process."""
    async with layout.open(url) as store:
        assert isinstance(store, Finisher)
        await Labels().run_all(store)
        die()


if __name__ == "__main__":
    run_command(work, None)
