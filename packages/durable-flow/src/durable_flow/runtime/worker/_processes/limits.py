"""The flags that say when a worker process is replaced, and when its workflows are taken over."""

from dataclasses import asdict, dataclass
from datetime import timedelta

from durable_core.errors import Misconfigured

YEAR = timedelta(days=365).total_seconds()
"""The most seconds that a flag of the worker command may have."""

_MEGABYTE = 10**6


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of a worker process, as given to `durable_flow.worker.run`.

    Raises:
        Misconfigured: A value is out of range.
    """

    max_runs: int | None = None
    max_memory: int | None = None
    kill_after: float | None = None
    takeover_after: float | None = None

    def __post_init__(self) -> None:
        runs, memory = self.max_runs, self.max_memory
        if runs is not None and (type(runs) is not int or runs < 1):
            raise Misconfigured(f"--max-runs must be a whole number of at least 1, got {runs!r}")
        if memory is not None and (type(memory) is not int or memory < _MEGABYTE):
            raise Misconfigured(f"--max-memory must be at least 1MB, got {memory!r} bytes")
        _check_seconds("--kill-after", self.kill_after)
        _check_seconds("--takeover-after", self.takeover_after)

    @property
    def recycles(self) -> bool:
        """Whether processes are replaced as a matter of routine."""
        return self.max_runs is not None or self.max_memory is not None

    @property
    def flags(self) -> list[str]:
        """The flags of the limits that are set."""
        given = [name for name, value in asdict(self).items() if value is not None]
        return ["--" + name.replace("_", "-") for name in given]


def _check_seconds(flag: str, seconds: float | None) -> None:
    if seconds is not None and (type(seconds) not in (int, float) or not 0 <= seconds <= YEAR):
        raise Misconfigured(f"{flag} must be between 0 seconds and a year, got {seconds!r}")
