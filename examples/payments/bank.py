"""The client of the payment gateway. Each request and reply is one line of JSON."""

import asyncio
import json
from dataclasses import dataclass


class Declined(Exception):
    """The gateway declined the card.

    A later attempt may succeed, so the workflow must record this failure.
    """


class Unavailable(Exception):
    """The outcome of a request is unknown. Retry it with the same idempotency key."""


@dataclass(frozen=True, slots=True)
class Bank:
    """The gateway on a local port. Each request carries an idempotency key."""

    port: int

    async def charge(self, key: str, reference: str, card: str, cents: int) -> str:
        """Charge a card, and return the receipt. Raises: `Declined`, `Unavailable`."""
        return await self._ask(do="charge", key=key, reference=reference, card=card, cents=cents)

    async def refund(self, key: str, receipt: str) -> str:
        """Refund a charge, and return the refund's receipt. Raises: `Unavailable`."""
        return await self._ask(do="refund", key=key, receipt=receipt)

    async def top_up(self, card: str, cents: int) -> str:
        """Add funds to a card."""
        return await self._ask(do="top up", card=card, cents=cents)

    async def _ask(self, **request: str | int) -> str:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        try:
            writer.write(json.dumps(request).encode() + b"\n")
            await writer.drain()
            line = await reader.readline()
        finally:
            writer.close()
        match json.loads(line or b"null"):
            case {"receipt": str(receipt)}:
                return receipt
            case {"declined": str(reason)}:
                raise Declined(reason)
            case {"busy": str(reason)}:
                raise Unavailable(reason)
            case _:
                raise Unavailable("the gateway hung up without an answer")
