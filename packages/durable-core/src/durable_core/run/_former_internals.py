"""The internals that `Run` had as public attributes in an earlier release.

The attributes are added at run time, so neither type checkers nor the reference show them. This
module is not in `_compat`, which a current program never imports.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Never, TypeVar

from durable_core._engine.functions.unawaited import NotAwaited, check_all_awaited

if TYPE_CHECKING:
    from durable_core._engine.passes import ActivePass

Class = TypeVar("Class", bound=type)


class _FormerInternals:
    _pass: ActivePass[Never]

    @property
    def seen(self) -> str | None:
        """Internal, kept for old programs: the key of the last message that was read."""
        return self._pass.waits.seen

    @property
    def empty_looks(self) -> dict[str, None]:
        """Internal, kept for old programs: the unrecorded reads that found nothing."""
        return self._pass.replay.empty_reads

    @property
    def not_begun(self) -> NotAwaited:
        """Internal, kept for old programs: the calls that have not been awaited."""
        return self._pass.replay.not_awaited

    def refuse_forgotten(self) -> None:
        """Internal, kept for old programs: raises if a call has not been awaited."""
        check_all_awaited(self._pass.replay.not_awaited, self._pass.replay.workflow)

    async def record_looks(self) -> None:
        """Internal, kept for old programs: records the reads that found nothing."""
        await self._pass.record_empty_reads()

    async def end_suspended(self) -> None:
        """Internal, kept for old programs: writes what a suspending workflow has to record."""
        await self._pass.record_suspension()

    async def allow_attempts(self) -> None:
        """Internal, kept for old programs: resets the attempts of the calls that failed."""
        await self._pass.reset_attempts()


def with_former_internals(run_class: Class) -> Class:
    """Adds the attributes to `Run`."""
    for name, attribute in vars(_FormerInternals).items():
        if not name.startswith("_"):
            setattr(run_class, name, attribute)
    return run_class
