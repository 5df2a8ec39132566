from datetime import timedelta

from durable_core import Retry
from durable_flow import workflow
from durable_flow.django import atomic
from ledger.models import Entry


@atomic
def write(text: str) -> str:
    return Entry.objects.create(text=text).text


def count() -> int:
    return Entry.objects.count()


@workflow
def book(run, text: str) -> int:
    run.step("written", write, text)
    run.awaiting("approved", bool)
    run.sleep("month", timedelta(days=30))
    return run.step("counted", count)


@workflow
def tally(run) -> int:
    return run.step("counted", count, retry=Retry(attempts=2, first=timedelta(milliseconds=1)))
