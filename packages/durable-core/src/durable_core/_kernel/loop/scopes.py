"""`Scope`: the block of a saga, or a part of it that goes on while that block stops."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field

from durable_core._kernel.loop.sites import PLAIN, Protection, Site

current_scope: ContextVar[Scope | None] = ContextVar("durable_saga_scope", default=None)


@dataclass(eq=False, slots=True)
class Scope:
    """Implements the `Scope` of the hook, which describes the other attributes.

    Attributes:
        entry: Where it was opened.
        owner: The task that has opened it, until that leaves.
        is_spared: No scope around it stops its calls. If it `is_insisted`, no cancellation does.
    """

    parent: Scope | None
    entry: Site = PLAIN
    owner: asyncio.Task[object] | None = None
    is_spared: bool = False
    is_insisted: bool = False
    is_finished: bool = False
    is_stopping: bool = False
    decision: str | None = None
    stopped: Collection[str] = ()
    errors: list[BaseException] = field(default_factory=list[BaseException])
    drained: asyncio.Future[None] | None = None

    def leave(self) -> None:
        self.owner = None
        current_scope.set(self.parent)

    def protection_at(self, site: Site) -> Protection:
        """Returns how well a call inside is kept from a cancellation.

        except Undone:
            async with Saga(run):  # a second attempt, and no cleanup
                await run.step("charge", charge)
        """
        if self.is_insisted:
            return Protection.UNREACHABLE
        if is_past_finish(self):
            return Protection.FINALLY
        return self.cleanup_at(site) if site.protection is Protection.EXCEPT else site.protection

    def cleanup_at(self, site: Site) -> Protection:
        """Returns the protection of a site, if it is in a cleanup inside this scope."""
        is_deeper = len(site.handlers) > len(self.entry.handlers)
        is_inside = is_deeper or site.protection > self.entry.protection
        return site.protection if is_inside else Protection.NONE


def is_past_finish(scope: Scope | None) -> bool:
    """Returns whether a scope, or one around it, has passed its point of no return."""
    return any(one.is_finished for one in outwards(scope))


def outwards(scope: Scope | None) -> Iterator[Scope]:
    """Yields a scope and those around it."""
    while scope is not None:
        yield scope
        scope = scope.parent
