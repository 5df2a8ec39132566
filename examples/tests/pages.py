"""What the tests of the manual's pages share."""

import re
from collections.abc import Awaitable, Callable
from datetime import timedelta
from pathlib import Path
from typing import Self, cast

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Retry
from durable_flow import Workflow
from durable_flow.jobs import Job
from durable_flow.runtime import Run, Worker

GUIDE = Path(__file__).parents[2] / "docs" / "how-to"
Body = Callable[[Run], Awaitable[object]]


def blocks_of(file: Path) -> list[str]:
    """Returns all Python blocks of a file, also those that the manual's run skips."""
    return re.findall(r"^```python\n(.*?)^```", file.read_text(), re.DOTALL | re.MULTILINE)


class Page(dict[str, object]):
    """What the Python of a page defines. Its workflows use what is put here in place of it.

    A decorator has read its policy by then, so `retry` takes the place of each `Retry()`.
    """

    def __init__(self, name: str, *more: str, retry: Retry | None = None) -> None:
        super().__init__(__name__=name)
        text = "\n".join((GUIDE / f"{page}.md").read_text() for page in (name, *more))
        if retry is not None:
            self["TEST_POLICY"] = retry
        for skipped, block in re.findall(
            r"(<!-- skip[^\n]*\n\s*)?^```python\n(.*?)^```", text, re.DOTALL | re.MULTILINE
        ):
            if not skipped:
                self._execute(block, f"{name}.md")

    def _execute(self, code: str, file: str | Path) -> None:
        if "TEST_POLICY" in self:
            code = code.replace("retry=Retry()", "retry=TEST_POLICY")
        exec(compile(code, file, "exec", dont_inherit=True), self)

    def add_file(self, name: str) -> Self:
        """Adds the programs of a file beside this one, so that a test can replace their steps."""
        file = Path(__file__).with_name(name)
        self._execute(file.read_text(), file)
        return self

    def workflow(self, name: str) -> Body:
        return cast("Body", self[name])

    def workflows(self) -> list[object]:
        """Returns the page's workflows and jobs."""
        values = [one.workflow if isinstance(one, Job) else one for one in self.values()]
        return [one for one in values if isinstance(one, Workflow)]


class FormerRecipes(Page):
    """The page on signals and messages, with the programs of `former_recipes.py`."""

    def __init__(self) -> None:
        super().__init__("messages")
        self.add_file("former_recipes.py")


class Flaky:
    """Fails some times for each argument, and then gives what it is asked for."""

    def __init__(self, failures: int) -> None:
        self.failures, self.calls = failures, list[object]()

    def called(self, argument: object) -> None:
        self.calls.append(argument)
        if self.calls.count(argument) <= self.failures:
            raise ConnectionError("the service hung up")


async def settled(durable: MemoryDurable, clock: ManualClock, body: Body, hours: int = 1) -> None:
    """Lets workflows run for some hours, which pass at once."""
    worker = Worker(durable)
    for _ in range(hours * 6):
        await worker.settle(body)
        clock.advance(timedelta(minutes=10))
