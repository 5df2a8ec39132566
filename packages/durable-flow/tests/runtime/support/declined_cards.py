"""A wait for a new card, and the steps that charge it."""

from datetime import timedelta


def card(run):
    return run.awaiting("card", bool, timeout=timedelta(0), default=False)


async def succeed() -> None:
    pass


async def decline() -> None:
    raise ConnectionError
