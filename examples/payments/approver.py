"""The approver: a process that approves or rejects orders, and lets some time out.

python -m examples.payments.approver URL BATCH ORDERS SEED
"""

import asyncio
import sys
from contextlib import suppress

from durable_flow import NotAsked, Store
from durable_flow import open as open_store
from examples.payments.orders import Plan, planned
from examples.payments.shop import payment
from examples.payments.stores import insisted, options


async def main(url: str, batch: str, orders: int, seed: int) -> None:
    """Decide each order at its planned time."""
    async with open_store(url, **options(url)) as store, asyncio.TaskGroup() as group:
        for plan in planned(batch, orders, seed):
            group.create_task(decide(store, plan))


async def decide(store: Store, plan: Plan) -> None:
    """Send the planned decision. It has no effect after the approval has timed out."""
    if plan.answer is not None:
        await asyncio.sleep(plan.after)
        with suppress(NotAsked):  # the order has ended, as it does when the card is declined
            await insisted(lambda: payment.signal(store, plan.order.id, "decision", plan.answer))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4])))
