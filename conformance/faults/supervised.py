"""The worker command with `--takeover-after`, on the workload of `worker.py`.

Run as `python -m conformance.faults.supervised ORDER`. Each of its processes prints its pid.
"""

import json
import os
import sys
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Final

from conformance.faults.worker import AT_ONCE, Functions, Order, functions_of, opened
from durable_core import Durable
from durable_flow import worker
from durable_flow.runtime import Run
from examples.payments.fleet import end_with_parent

PROCESSES: Final = 2
LEASE: Final = timedelta(seconds=30)  # long enough to tell a takeover from its expiry

_MODULE: Final = "conformance.faults.supervised"
_ORDER: Final = "DURABLE_FAULTS_ORDER"
_functions: Functions = {}  # they need the open store


@asynccontextmanager
async def open_store() -> AsyncGenerator[Durable[object]]:
    """Is the `--app` of each process."""
    order = Order(**json.loads(os.environ[_ORDER]))
    async with opened(order.store, order.replicas, lease=LEASE) as store:
        _functions.update(functions_of(order, store))
        os.write(sys.stdout.fileno(), b"%d\n" % os.getpid())
        yield store


async def _dispatch(run: Run[object]) -> object:
    return await _functions[run.workflow.partition("/")[0]](run)


WORKFLOWS: Final = dict.fromkeys(("transfer", "payroll", "payout"), _dispatch)

if __name__ == "__main__":
    end_with_parent()
    os.environ[_ORDER] = sys.argv[1]
    worker.run(
        [f"{_MODULE}:WORKFLOWS"],
        app=f"{_MODULE}:open_store",
        processes=PROCESSES,
        concurrency=AT_ONCE,
        takeover_after=0,
        log_level="warning",
    )
