"""The step whose result is new each time."""

import asyncio
import secrets
from typing import Final

_WORK: Final = 0.05  # seconds


async def draw() -> str:
    """Returns a ticket that no other call returns."""
    await asyncio.sleep(_WORK)
    return f"ticket {secrets.token_hex(6)}"
