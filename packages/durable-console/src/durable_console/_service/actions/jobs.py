"""Withdraws a job, or runs a cancelled one again.

The imports are late, because flow's jobs load the engine, and the CLI starts faster without it.
"""

from durable_console._service.reading.encoded import check_codec
from durable_core import Store


async def withdraw(store: Store, job: str) -> str:
    """Cancels a job unless it has begun, and returns the `Withdrawal` as text, such as "begun"."""
    from durable_flow.jobs import _withdrawing

    await check_codec(store, job)
    return (await _withdrawing.withdraw(store, job)).value


async def rerun(store: Store, job: str) -> bool:
    """Runs a cancelled job again, and returns whether it was one. Raises: `Misconfigured`."""
    from durable_flow.jobs import _rerunning

    await check_codec(store, job)
    return await _rerunning.rerun(store, job)
