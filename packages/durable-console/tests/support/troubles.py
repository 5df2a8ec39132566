"""An application with the queues default and mail, and the troubles that an operator looks for."""

import asyncio
from contextlib import AsyncExitStack
from datetime import timedelta

from polling import until

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import GiveUp, Retry
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, start, status
from durable_flow.schedule import schedule

MINUTE, HOUR = timedelta(minutes=1), timedelta(hours=1)
SCANNER = Limit("scanner", at_once=1)


class Office:
    """Its workers are real, and run until `close`. `convert` and `scan` do not end before that."""

    def __init__(self, default, mail, clock=None):
        self.store, self.clock = default, clock
        self.stores = {"default": default, "mail": mail}
        self.is_repaired = False
        self._may_end = asyncio.Event()
        self._workers = {}
        self.functions = {
            name: getattr(self, name) for name in ("convert", "scan", "send", "sync", "digest")
        }

    @classmethod
    def in_memory(cls):
        clock = ManualClock()
        default = MemoryDurable(clock=clock, lease=HOUR)
        mail = MemoryDurable(lease=HOUR, queue="mail", memory=default.memory)
        return cls(default, mail, clock)

    async def _hang(self) -> None:
        await self._may_end.wait()

    async def convert(self, run: Run) -> None:
        await run.step("run", self._hang)

    async def scan(self, run: Run) -> None:
        await run.step("run", self._hang, limit=SCANNER)

    async def send(self, _run: Run) -> None:
        if not self.is_repaired:
            raise GiveUp("the mailbox is full")

    async def sync(self, _run: Run) -> None:
        raise ConnectionError("connection refused")

    async def digest(self, run: Run) -> str:
        if run.workflow.endswith(":20:00+00:00"):
            raise GiveUp("the template is missing")
        return "sent"

    def _worker(self, queue, name, **options):
        retry = Retry(24 * HOUR, 24 * HOUR)
        return Worker(self.stores[queue], name=name, retry=retry, budget=9 * HOUR, **options)

    async def enqueue(self, queue, *workflows):
        for workflow in workflows:
            await start(self.stores[queue], workflow)

    async def settle(self, queue):
        """Runs what is due, as a worker that announces nothing."""
        await self._worker(queue, f"old-{queue}").settle(self.functions)

    async def start_worker(self, queue, name, slots, only=None):
        functions = {one: self.functions[one] for one in only or self.functions}
        stack = self._workers[name] = AsyncExitStack()
        worker = self._worker(queue, name, limit=slots, grace=timedelta(0))
        await stack.enter_async_context(worker.running(functions))
        await until(lambda: self.is_announced(name, is_active=True))

    async def stop_worker(self, name):
        await self._workers.pop(name).aclose()

    async def is_announced(self, name, *, is_active):
        roster = await self.store.roster()
        return any((one.worker, one.is_active) == (name, is_active) for one in roster)

    async def run(self, queue, workflow, state="running"):
        """Starts a workflow, and waits until a worker has brought it into a state."""
        await self.enqueue(queue, workflow)
        await self.wait_for(workflow, state)

    async def wait_for(self, workflow, state):
        async def is_there():
            return (await status(self.store, workflow)).state == state

        await until(is_there)

    async def run_at_limit(self):
        """Lets scan/1 take the limit, for which scan/2 then waits."""
        await self.run("default", "scan/1")
        await until(self.store.limits)
        await self.run("default", "scan/2", "sleeping")

    async def miss_a_schedule(self):
        """Runs `digest` three times in the queue mail, which then has no worker for a while."""
        await schedule(self.store, "archive", "0 3 * * *")
        await self.settle("default")
        await schedule(self.stores["mail"], "digest", "*/10 * * * *")
        await self.settle("mail")
        for _ in range(3):
            self.clock.advance(10 * MINUTE)
            await self.settle("mail")
        self.clock.advance(16 * MINUTE)

    async def back_up(self):
        """Leaves a backlog in both queues, three failures and a retry."""
        await self.enqueue("mail", "send/1", "send/2", "send/3")
        await self.enqueue("default", "send/4", "sync/1")
        for queue in self.stores:
            await self.settle(queue)
        await self.enqueue("mail", "send/5", "send/6", "send_sms/1")
        await self.enqueue("default", "convert/7")

    async def close(self):
        self._may_end.set()
        for name in list(self._workers):
            await self.stop_worker(name)
