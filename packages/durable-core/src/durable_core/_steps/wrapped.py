"""Recognizes an async step function whose plain decorator has tried to start an event loop.

    @blocking  # returns a plain function, which calls `asyncio.run`
    async def fetch(): ...

Such a function needs a thread, but looks like any other async function with a plain decorator.
"""

# asyncio and asgiref raise a plain `RuntimeError` for a nested loop, so only its text tells.
_NESTED_LOOP = (
    "cannot be called from a running event loop",
    "while another loop is running",
    "event loop is already running",
    "AsyncToSync in the same thread as an async event loop",
)


def is_nested_loop(error: RuntimeError) -> bool:
    """Returns whether an error refuses to start an event loop inside a running one."""
    return any(text in str(error) for text in _NESTED_LOOP)
