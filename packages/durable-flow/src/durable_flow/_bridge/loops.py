"""Makes the event loops in which this package opens a store."""

import asyncio
import sys


def new_store_loop() -> asyncio.AbstractEventLoop:
    """Returns a loop that every store can use. psycopg cannot use the default loop of Windows."""
    is_windows = sys.platform == "win32"
    return asyncio.SelectorEventLoop() if is_windows else asyncio.new_event_loop()
