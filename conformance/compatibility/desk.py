"""`Desk`: the outside world of a writer's workflows."""

from collections import defaultdict
from collections.abc import Iterable
from datetime import timedelta

from conformance.compatibility.writing import die
from durable_core import Durable

LEASE = timedelta(seconds=3)  # over before a test opens the fixture

OUTAGE = ConnectionError("the service is unavailable")


class Desk:
    """Notes effects, and fails on demand.

    Attributes:
        done: The effects of each workflow.
        errors: What an effect raises instead, by workflow and effect.
        fatal: The workflow and the effect that kill the process.
        broken: The workflows whose code has its bug.
    """

    def __init__(self) -> None:
        self.done: dict[str, list[str]] = defaultdict(list)
        self.errors: dict[tuple[str, str], Exception] = {}
        self.fatal: tuple[str, str] | None = None
        self.broken: set[str] = set()

    async def apply(self, caller: str, effect: str) -> str:
        """Is the function of every step."""
        if (caller, effect) == self.fatal:
            die()
        if error := self.errors.get((caller, effect)):
            raise error
        self.done[caller].append(effect)
        return effect


async def check_markers(store: Durable, markers: Iterable[tuple[str, str]]) -> None:
    """Fails unless each workflow has a record whose key begins with its marker."""
    for workflow, marker in markers:
        keys = list(await store.checkpointer.load(workflow))
        assert any(key.startswith(marker) for key in keys), (workflow, marker, keys)
