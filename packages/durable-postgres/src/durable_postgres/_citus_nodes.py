"""Asks the worker nodes of a Citus cluster, which hold the workflows, for their settings."""

from __future__ import annotations

from dataclasses import dataclass

from durable_postgres._coding import text
from durable_postgres._layout import Fetch

_SETTINGS = """
SELECT nodename || ':' || nodeport, success, result FROM run_command_on_workers($$
    SELECT concat_ws(' ', current_setting('fsync'), current_setting('synchronous_commit'),
        current_setting('full_page_writes'), current_setting('synchronous_standby_names') <> '')
$$) ORDER BY 1
"""


@dataclass(frozen=True, slots=True)
class Durability:
    """The settings of one server that decide what a commit survives."""

    fsync: str
    synchronous_commit: str
    full_page_writes: str
    has_standbys: bool

    @property
    def survives_kill(self) -> bool:
        """Whether a commit is written before it is acknowledged."""
        return self.synchronous_commit != "off"

    @property
    def survives_power_cut(self) -> bool:
        """Whether it is also flushed."""
        return self.survives_kill and self.fsync == "on" and self.full_page_writes == "on"

    @property
    def awaits_standby(self) -> bool:
        """Whether it is also on a standby."""
        return self.has_standbys and self.synchronous_commit not in ("off", "local")


async def durability_of_workers(fetch: Fetch) -> dict[str, Durability | None]:
    """Returns the settings of each worker node by its address, or `None` if it does not answer."""
    rows = await fetch(_SETTINGS, ())
    return {text(node): _parse(text(said)) if answered else None for node, answered, said in rows}


def _parse(settings: str) -> Durability:
    fsync, commit, pages, has_standbys = settings.split()
    return Durability(fsync, commit, pages, has_standbys == "t")
