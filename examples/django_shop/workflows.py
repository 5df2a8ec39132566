"""One workflow for each account. `manage.py durable_worker` finds this module by its name."""

from datetime import timedelta

from durable_flow import Again, BlockingRun, Cancelled, Retry, workflow
from durable_flow.django import atomic
from examples.django_shop.models import Account, Invoice


@atomic
def create_invoice(account: int) -> int:
    Account.objects.filter(pk=account).update(is_active=True)
    number: int = Invoice.objects.create(account_id=account).pk
    return number


@atomic
def mark_paid(invoice: int) -> None:
    Invoice.objects.filter(pk=invoice).update(is_paid=True)


@atomic
def deactivate(account: int) -> None:
    Account.objects.filter(pk=account).update(is_active=False)


def send_invoice(invoice: int) -> None:
    """An ordinary step. After a crash it may run again."""
    email = Invoice.objects.get(pk=invoice).account.email
    print(f"invoice {invoice} sent to {email}", flush=True)


@workflow(retry=Retry())
def subscription(run: BlockingRun, account: int) -> Again[int]:
    try:
        invoice = run.step("invoice", create_invoice, account)
        run.step("send", send_invoice, invoice)
        run.awaiting(f"paid {invoice}", bool)
        run.step("mark paid", mark_paid, invoice)
        run.sleep("month", timedelta(days=30))
        run.pending("signups", str, after=None)  # or they would pile up in the inbox
    except Cancelled:
        run.step("deactivate", deactivate, account)
        raise
    return Again(account)
