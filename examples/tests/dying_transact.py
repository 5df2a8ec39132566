"""A worker for a guide's `run.transact`, which is killed before or after the commit."""

import asyncio
import inspect
import os
import signal
import sys
from datetime import timedelta

import durable_core
from durable_flow.runtime import Run, Worker
from examples.tests.pages import Page


def die():
    os.kill(os.getpid(), signal.SIGKILL)


async def die_when_done(work):
    await work
    die()


def die_after(function):
    def call(*arguments, **options):
        returned = function(*arguments, **options)
        return die_when_done(returned) if inspect.isawaitable(returned) else die()

    return call


async def main(guide, name, url, moment):
    page = Page(guide)
    if moment == "before":
        page["reserve"] = die_after(page["reserve"])
    else:
        Run.transact = die_after(Run.transact)
    async with durable_core.open(url, lease=timedelta(seconds=2)) as store:
        await Worker(store).run([page[name]])


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
