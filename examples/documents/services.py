"""Stand-ins for slow and unreliable external services."""

import asyncio
from datetime import datetime

hung_up: set[int] = set()


async def read_page(number: int) -> int:
    """Count the words of a page. The first attempt fails for every fifth page."""
    await asyncio.sleep(0.1)
    if number % 5 == 3 and number not in hung_up:
        hung_up.add(number)
        raise ConnectionError("connection reset")
    hung_up.discard(number)
    return 100 + number


async def publish(title: str, idempotency_key: str) -> str:
    """Publish a document, once for each idempotency key."""
    return f"{title} is published as {idempotency_key[:8]}"


async def throw_away(title: str) -> None:
    """Delete a document, and unpublish it if necessary."""
    print(f"deleted {title}", flush=True)


async def send_report(day: datetime) -> None:
    """Send the report of one day."""
    print(f"the report of {day:%A}", flush=True)
