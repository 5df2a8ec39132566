"""Lets a workflow function of a test wait for something that the application does meanwhile."""

import asyncio
from contextvars import Context


def application():
    """Returns a function that runs a coroutine on the running loop, outside every workflow."""
    loop = asyncio.get_running_loop()
    return lambda coroutine: loop.create_task(coroutine, context=Context())
