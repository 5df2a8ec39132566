"""Retries a held workflow until its code lets it go on.

[RUN-HELD] A pass that fails with `Held` is retried without limit, and uses up no attempt. So
    neither a parent nor `on_failure` hears of it. The delay doubles from a second to five minutes,
    and is a minute in a store without a `Catalog`. A cancelled workflow stays held too, until it is
    dismissed.
"""

from datetime import timedelta

from durable_core.contract import Catalog, Durable, Pass, offers
from durable_core.engines.stores import listed_in
from durable_flow.runtime.history._held import held_at

FIRST_DELAY = timedelta(seconds=1)
_LONGEST_DELAY = timedelta(minutes=5)
_UNLISTED_DELAY = timedelta(minutes=1)


async def delay_of_held(store: Durable, holder: Pass) -> timedelta:
    """Returns when to retry a workflow that is held, because its code does not fit its history.

    A held workflow's count of attempts does not grow. So the backoff is twice the time since it was
    last held.
    """
    if not offers(store, Catalog):
        return _UNLISTED_DELAY
    listed = await listed_in(store, holder.workflow)
    if listed is None or listed.failed_at is None or held_at(listed) is None:
        return FIRST_DELAY
    return min(max(FIRST_DELAY, 2 * (holder.at - listed.failed_at)), _LONGEST_DELAY)
