"""An entity for the tests of the features beside which entities have to work."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta

from durable_flow import GiveUp, current_request, entity

PATIENCE = timedelta(seconds=30)


@dataclass
class Pay:
    cents: int


@dataclass
class Expire:
    after: timedelta


@dataclass
class Forward:
    to: str
    cents: int


@dataclass
class Wallet:
    payments: list[int] = field(default_factory=list)
    expires_at: datetime | None = None

    def timers(self):
        yield self.expires_at, Pay(0)


@entity(timers=Wallet.timers)
async def wallet(run, event: Pay | Expire | Forward, state: Wallet) -> int:
    request = current_request(run)
    match event:
        case Pay(cents):
            if sum(state.payments) + cents < 0:
                raise GiveUp("not covered")
            state.payments.append(cents)
        case Expire(after):
            state.expires_at = request.arrived_at + after
        case Forward(to, cents):
            state.payments.append(-cents)
            request.then(wallet, to, Pay(cents))
    return sum(state.payments)
