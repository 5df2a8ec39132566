import asyncio
import threading
import time
from http import HTTPStatus

import django
from django.utils.safestring import mark_safe

from durable_flow.runtime import raise_if_cancelled
from ledger.models import Entry

if django.VERSION >= (6,):
    from django.tasks import task
else:  # the worker imports this module with any version, and an error would stop it

    def task(function=None, **_options):
        return function or task


@task
def write(text, suffix=""):
    Entry.objects.create(text=text + suffix)
    return (text, suffix)


@task(takes_context=True)
def fails_once(context):
    if context.attempt == 1:
        raise LookupError("not yet")
    return context.task_result.id


@task
async def double(number):
    return number * 2


ENDINGS = {
    "exit": SystemExit(1),
    "exit 0": SystemExit(0),
    "cancelled": asyncio.CancelledError(),
    "generator": GeneratorExit(),
    "group": BaseExceptionGroup("all", [SystemExit(2)]),
    "odd message": OSError("\0 \udcff"),
    "int keys": {7: {None: 2}},
    "subclasses": [mark_safe("<b>"), HTTPStatus.OK],
    "equal keys": {7: 1, "7": 2},
    "set": {1},
    "nan": float("nan"),
    "surrogate": "\udcff",
    "large": "x" * 200_000,
}


def _end_with(ending):
    if isinstance(ENDINGS[ending], BaseException):
        raise ENDINGS[ending]
    return ENDINGS[ending]


@task
def ends(ending):
    Entry.objects.create(text=ending)
    return _end_with(ending)


@task
async def ends_async(ending):
    await Entry.objects.acreate(text=ending)
    return _end_with(ending)


@task
def echo(*args, **kwargs):
    return [args, kwargs]


began = threading.Event()


@task
def until_stopped():
    if began.is_set():
        return "resumed"
    began.set()
    while True:
        raise_if_cancelled()
        time.sleep(0.001)
