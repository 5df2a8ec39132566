"""What refuses a copy before anything is written. Each check raises `Misconfigured`."""

from datetime import timedelta

from durable_console._service.copying.backends import Source, Target
from durable_core import Store
from durable_core.contract import Roster, offers
from durable_core.errors import Misconfigured

_SILENT_FOR = timedelta(minutes=2)  # the store notes a polling worker at least once a minute
_MOST_SKEW = timedelta(seconds=2)


async def check_is_stopped(store: Store, which: str) -> None:
    """Refuses a store that has a worker or a running pass, in any queue."""
    if (worker := await find_worker(store)) is not None:
        raise Misconfigured(
            f"the worker {worker!r} uses the {which}: stop it. If it was killed, or has run with "
            "settle(), wait two minutes"
        )
    if running := await store.workflows(state="running", limit=1):
        raise Misconfigured(
            f"workflow {running[0].workflow!r} is running in the {which}: stop its worker. If that "
            "was killed, wait until its lease has expired"
        )


async def find_worker(store: Store) -> str | None:
    """Returns the name of a worker that is alive, as far as the store knows."""
    profiles = await store.roster() if offers(store, Roster) else ()
    for profile in profiles:
        if profile.is_active:
            return profile.worker
    # Some workers, such as those of `settle`, are not on the roster. Look for their heartbeats.
    stopped = {profile.worker for profile in profiles}
    now = await store.scheduler.now()
    for seen in await store.workers():
        if seen.worker not in stopped and now - seen.at < _SILENT_FOR:
            return seen.worker
    return None


async def check_clocks(source: Source, target: Target) -> None:
    """Refuses clocks that disagree, because times are copied as they are."""
    before = await source.store.scheduler.now()
    of_target = await target.now()
    after = await source.store.scheduler.now()
    skew = max(before - of_target, of_target - after)
    if skew > _MOST_SKEW:
        side, effect = ("ahead of", "late") if before > of_target else ("behind", "early")
        raise Misconfigured(
            f"the source's clock is {skew.total_seconds():,.0f} s {side} the target's, so timers "
            f"would fire {effect}: synchronize the machines' clocks. If those agree, run `durable "
            "doctor` on the source"
        )
