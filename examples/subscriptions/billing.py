"""A subscription: a trial, a charge for each month, and a grace period if a payment fails."""

import os
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal

from durable_flow import BlockingClient, CurrentRequest, Retry, current_job, entity
from examples.subscriptions.provider import Provider

URL = os.environ.get("DURABLE_URL", "sqlite:///subscriptions.db")
DAY = timedelta(seconds=float(os.environ.get("SECONDS_PER_DAY", "86400")))
TRIAL, MONTH, GRACE = 14 * DAY, 30 * DAY, 7 * DAY
REDELIVERY = 3 * DAY  # for how long the provider repeats a webhook that we have not accepted

client = BlockingClient(URL)
provider = Provider(os.environ.get("PROVIDER", "provider.db"))


@dataclass
class Payment:
    """What a webhook reports. An invoice can fail several times, and still be paid."""

    invoice: int
    is_paid: bool


type Message = Payment | Literal["subscribe", "cancel", "period over", "overdue"]
type Status = Literal["new", "trial", "charging", "active", "past due", "ended"]


@dataclass
class Subscription:
    """The state of one customer. It is kept after the end, so that nobody gets a second trial."""

    status: Status = "new"
    renews: bool = False
    period_ends: datetime | None = None
    invoices: int = 0
    unpaid: int | None = None  # the number of the open invoice
    pay_by: datetime | None = None

    def timers(self) -> Iterator[tuple[datetime | None, Message]]:
        """Lists what is due. Nothing else sets or cancels a timer."""
        if self.status in ("trial", "active"):
            yield self.period_ends, "period over"
        if self.status in ("charging", "past due"):
            yield self.pay_by, "overdue"


@client.job(name="charge", retry=Retry.forever())
def charge(customer: str, invoice: int) -> None:
    """Asks the provider to collect an invoice. The result comes by webhook."""
    # Unlike the job's id, this key stays the same after a restore from a backup.
    provider.charge(customer, invoice, key=f"{customer} {invoice}")


@client.job(name="mail", retry=Retry.forever())
def mail(customer: str, text: str) -> None:
    """Sends a mail."""
    provider.mail(customer, text, key=current_job().id)


@entity(steps=False, timers=Subscription.timers)
def subscription(request: CurrentRequest, message: Message, state: Subscription) -> Status:
    """Handles one click, webhook or timer of a customer, and returns the status after it."""
    customer = request.key
    now = request.now  # unlike `arrived_at`, an outage does not shorten what follows

    def bill() -> None:
        state.invoices += 1
        state.status, state.unpaid, state.pay_by = "charging", state.invoices, now + REDELIVERY
        request.then(charge, customer, state.invoices)

    def begin_grace() -> None:
        state.status, state.pay_by = "past due", now + GRACE
        request.then(mail, customer, f"Please pay invoice {state.unpaid}")

    def end() -> None:
        state.status, state.period_ends = "ended", None
        request.then(mail, customer, "Your subscription has ended")

    match state.status, message:
        case "new", "subscribe":
            state.status, state.renews, state.period_ends = "trial", True, now + TRIAL
            request.then(mail, customer, "Your trial has begun")
        case "ended", "subscribe" if state.unpaid is None:
            state.renews = True
            bill()
        case _, "subscribe" | "cancel":  # takes effect when the period is over
            state.renews = message == "subscribe"
        case _, "period over" if state.renews:
            bill()
        case _, "period over":
            end()
        case _, Payment(invoice, is_paid=True) if invoice == state.unpaid:  # even after the end
            state.status, state.unpaid = "active", None
            state.period_ends = (state.period_ends or now) + MONTH
            request.then(mail, customer, f"Invoice {invoice} is paid")
        case "charging", Payment(invoice, is_paid=False) if invoice == state.unpaid:
            begin_grace()
        case "charging", "overdue":  # no webhook has come
            begin_grace()
        case "past due", "overdue":
            end()
        case _:  # a late webhook, such as "failed" for an invoice that has been paid since
            pass
    return state.status
