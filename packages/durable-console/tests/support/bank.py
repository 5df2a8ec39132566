"""An application with entities, whose requests fail in each place where they can."""

from dataclasses import dataclass
from datetime import datetime, timedelta

from durable_core import GiveUp, Retry
from durable_flow import current_request, entity, workflow
from durable_flow.runtime import Run, Worker

HOUR = timedelta(hours=1)


@dataclass
class Deposit:
    cents: int
    memo: str = ""


@dataclass
class Account:
    cents: int = 0
    statement_at: datetime | None = None

    def timers(self):
        yield self.statement_at, "statement"


class Bank:
    """A deposit whose memo is in `down` fails at the place that the memo names."""

    def __init__(self, store, clock=None):
        self.store, self.clock = store, clock
        self.down = {"before", "retried", "in step", "after"}
        self.charged = []

        @workflow(name="receipt")
        async def receipt(run: Run, cents: int) -> None: ...

        @entity(name="ledger")
        async def ledger(run: Run, cents: int) -> None: ...

        @entity(timers=Account.timers, name="account")
        async def account(run: Run, message: Deposit | str, state: Account) -> int:
            if isinstance(message, str):
                self._fail_at("timer")
                state.statement_at = None
                return state.cents
            if message.cents < 0:
                raise GiveUp("a deposit cannot be <negative>")
            await self._charge(run, message)
            state.cents += message.cents
            request = current_request(run)
            state.statement_at = request.arrived_at + 240 * HOUR
            if message.memo == "booked":
                request.then(receipt, message.cents)
                request.then(ledger, "main", message.cents)
            return state.cents

        self.account, self.ledger = account, ledger
        self.functions = {"account": account, "ledger": ledger, "receipt": receipt}

    def _fail_at(self, place):
        if place in self.down:
            raise ConnectionError(f"the bank is down ({place})")

    async def _charge(self, run, deposit):
        async def charge() -> None:
            if deposit.memo in ("retried", "in step"):
                self._fail_at(deposit.memo)
            self.charged.append(deposit.cents)

        if deposit.memo == "before":
            self._fail_at("before")
        policy = Retry(HOUR, HOUR) if deposit.memo == "retried" else Retry(attempts=1)
        await run.step("charge", charge, retry=policy)
        if deposit.memo == "after":
            self._fail_at("after")

    async def work(self, after=None):
        if after:
            self.clock.advance(after)
        await Worker(self.store, retry=Retry(attempts=1), budget=HOUR).settle(self.functions)

    async def deposit(self, once, cents, memo="", key=7):
        await self.account.send(self.store, key, Deposit(cents, memo), once=once)

    async def hold_up(self, place, key=7):
        """Deposits 100, then 20 which fails, and then 3."""
        await self.deposit("first", 100, key=key)
        await self.deposit("bad", 20, place, key=key)
        await self.deposit("next", 3, key=key)
        await self.work()

    async def cents(self, key=7):
        return (await self.account.state(self.store, key)).cents
