"""Workflows that ask entities, on the bench of `entity_bench`."""

from dataclasses import dataclass
from datetime import timedelta

from entity_bench import HOUR, Bank, Bench

from durable_core import Finished, GiveUp, Retry
from durable_flow import Refused, Saga, Undone, current_request, current_store, entity, workflow
from durable_flow.runtime import Run

LONGEST_LOOK = timedelta(minutes=10)


class Shop(Bank):
    """`pay` asks the account 1, and returns the reply or the text of the refusal."""

    def __init__(self, faults=(), **options):
        super().__init__(faults, **options)

        @self.serve
        async def pay(run: Run, cents: int) -> int | str:
            try:
                return await run.ask("pay", self.account, 1, cents)
            except Refused as refused:
                return "skipped" if refused.cancelled else refused.reason

        self.pay = pay

    def serve(self, function):
        """Is `@workflow`, for the workers of this bench."""
        self.functions.append(declared := workflow(function))
        return declared

    async def run(self, function, cents, key=1):
        await function.start(self.store, key, cents)
        await self.work()
        return await self.result(function, key)

    async def result(self, function, key=1):
        return await function.result(self.store, key)

    async def request(self):
        (request,) = await self.ids("account/1/")
        return request


@dataclass
class Purse:
    cents: int = 100


class Transfers(Bench):
    """`transfer` moves 30 cents from "ada" to another key, as the guide does.

    The key "closed" refuses all messages, and those in `bugs` fail.
    """

    def __init__(self, target="bob", queue=None):
        self.target, self.bugs = target, set()

        @entity(queue=queue)
        async def purse(run: Run, cents: int, state: Purse) -> None:
            key = current_request(run).key
            if key in self.bugs:
                raise KeyError("a bug")
            if key == "closed":
                raise GiveUp("this purse is closed")
            state.cents += cents

        async def give_back(key: str, once: str) -> None:
            await purse.send(current_store(), key, 30, once=once)

        @workflow(retry=Retry.forever())
        async def transfer(run: Run, target: str) -> str:
            try:
                async with Saga(run) as saga:
                    await run.ask("debit", purse, "ada", -30)
                    saga.undo("debit", give_back, "ada", run.idempotency_key("debit"))
                    await run.ask("credit", purse, target, 30)
            except Undone as undone:
                return undone.kind
            return "moved"

        super().__init__(purse, transfer)
        self.purse, self.transfer, self.give_back = purse, transfer, give_back
        self._queue = queue

    async def start(self, **options):
        await self.transfer.start(self.store, 1, self.target, **options)

    async def recover(self):
        """Lets leases and snoozes end, and runs the workers of all queues."""
        for _ in range(3):
            await self.work(HOUR)
            await self.work(queue=self._queue or "default")
        await self.work()

    async def cents_of(self, key):
        return (await self.purse.state(self.store, key)).cents

    async def check_money(self):
        """Asserts that the transfer has moved all or nothing, and returns how it has ended."""
        ended = await self.transfer.result(self.store, 1)
        assert ended is not None
        wanted = [70, 130] if ended == Finished("moved") else [100, 100]
        assert [await self.cents_of("ada"), await self.cents_of(self.target)] == wanted
        return ended
