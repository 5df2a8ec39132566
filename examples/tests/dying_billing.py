"""A worker for the subscriptions that is killed, with SIGKILL, at a certain point.

python -m examples.tests.dying_billing effect   after the first new charge or mail
python -m examples.tests.dying_billing NUMBER   at that event of the worker; never for 0
"""

import asyncio
import os
import signal
import sys
from datetime import timedelta
from itertools import count

import durable_flow
from durable_flow import Worker
from durable_flow.runtime.events import Event
from examples.payments.fleet import end_with_parent
from examples.subscriptions import billing
from examples.subscriptions.provider import Provider

POINT = sys.argv[1]
events = count(1)


class FatalProvider(Provider):
    def _do(self, customer: str, what: str, key: str) -> None:
        before = self.done_for(customer)
        super()._do(customer, what, key)
        if self.done_for(customer) != before:
            os.kill(os.getpid(), signal.SIGKILL)


def observe(_: Event) -> None:
    if str(next(events)) == POINT:
        os.kill(os.getpid(), signal.SIGKILL)


async def main() -> None:
    if POINT == "effect":
        billing.provider = FatalProvider(billing.provider.path)
    async with durable_flow.open(billing.URL, lease=timedelta(seconds=1.5)) as store:
        worker = Worker(store, observer=observe, crashes=50)
        await worker.run([billing.subscription, billing.charge, billing.mail])


end_with_parent()
asyncio.run(main())
