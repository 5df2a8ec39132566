import os
import signal
from pathlib import Path
from uuid import uuid4

from django.db import transaction

from durable_core import GiveUp, Retry
from durable_flow.django import atomic, job
from ledger.models import Entry


@job
def write(text):
    Entry.objects.create(text=text)


@job
async def write_later(text: str) -> int:
    await write.adelay(f"after {text}")
    return (await Entry.objects.acreate(text=text)).pk


@job(retry=Retry(attempts=2))
@atomic
def write_once(text: str, *, fail=False):
    write.delay(f"after {text}")
    entry = Entry.objects.create(text=text)
    if fail:
        raise LookupError(text)
    return entry


@job(free_form=True)
@atomic
def write_form(form: dict):
    Entry.objects.create(text=repr(form))


@job(retry=Retry.forever())
@atomic
def write_and_give_up():
    Entry.objects.create(text="rolled back")
    raise ExceptionGroup("tasks", [GiveUp("closed")])


def _die_once(marker: str) -> None:
    if not Path(marker).exists():
        Path(marker).touch()
        os.kill(os.getpid(), signal.SIGKILL)


@job
def dies(marker: str) -> int:
    Entry.objects.create(text=f"plain {uuid4()}")
    _die_once(marker)
    return Entry.objects.filter(text__startswith="plain").count()


@job
@atomic
def dies_around_its_commit(marker: str) -> int:
    Entry.objects.create(text=f"atomic {uuid4()}")
    _die_once(f"{marker} before")
    transaction.on_commit(lambda: _die_once(f"{marker} after"))
    return Entry.objects.filter(text__startswith="atomic").count()


@job(cron="@yearly")
def yearly(): ...
