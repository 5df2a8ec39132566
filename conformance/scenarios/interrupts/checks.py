"""What must hold after an interrupted call."""

import asyncio
import itertools
from contextlib import asynccontextmanager

from durable_conformance._suite._later_writes import write_and_read

PATIENCE = 60  # seconds for one trial, which takes milliseconds unless it hangs

_numbers = itertools.count()


def new_key():
    return f"k{next(_numbers)}"


@asynccontextmanager
async def trial(interruption):
    """Ends a block that hangs, and names the interruption in any failure."""
    try:
        async with asyncio.timeout(PATIENCE):
            yield
    except Exception as error:
        error.add_note(f"The call was {interruption}.")
        raise


async def check_later_writes(store, observer):
    await write_and_read(store, observer, f"later/{new_key()}", "after the call")


async def until_gone(find):
    """Waits until `find()` returns nothing."""
    try:
        async with asyncio.timeout(PATIENCE / 2):
            while find():  # noqa: ASYNC110 - a server announces no such change
                await asyncio.sleep(0.005)
    except TimeoutError:
        raise AssertionError(f"left behind: {find()}") from None
