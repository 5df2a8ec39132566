"""Entities: a wallet draws a gift and sends it to a jar, which has a job write the receipt.

Several wallets send to one jar, so a gift's place in it can differ after a loss too.
"""

from typing import Final

from conformance.faults.crossings.draws import draw
from durable_flow import BlockingClient, Retry, Run, current_request, entity
from durable_flow.entities import CurrentRequest

WALLET: Final = "wallet"
JAR: Final = "jar"
THANKS: Final = "thanks"


def receipt_for(gift: str, place: int) -> str:
    """Returns what a jar replies, and gives to its job, for the gift at this place of its state."""
    return f"{gift} is number {place}"


class Gifts:
    """The two entities and the job. Each request and each job returns what it has handled."""

    def __init__(self, url: str) -> None:
        @BlockingClient(url).job(name=THANKS, retry=Retry.forever())
        async def thanks(receipt: str) -> str:
            return receipt

        @entity(name=JAR, steps=False)
        def jar(request: CurrentRequest, gift: str, gifts: list[str]) -> str:
            receipt = receipt_for(gift, len(gifts))
            gifts.append(gift)
            request.then(thanks, receipt)
            return receipt

        @entity(name=WALLET)
        async def wallet(run: Run, jar_key: str, gifts: list[str]) -> str:
            gift = f"{await run.step('draw', draw)} of {run.workflow}"
            gifts.append(gift)
            current_request(run).then(jar, jar_key, gift)
            return gift

        self.wallet = wallet
        self.jar = jar
        self.thanks = thanks
