"""An approval with a timeout. The first decision wins, and a late sender is notified.

python examples/approval.py [URL]
"""

import asyncio
import sys
from dataclasses import dataclass
from datetime import timedelta
from uuid import uuid4

from durable_flow import Finished, Retry, Run, serve, workflow


@dataclass
class Claim:
    what: str
    decide_within: timedelta


@workflow(retry=Retry())
async def expense(run: Run, claim: Claim) -> str:
    approved = await run.awaiting("approved", bool, timeout=claim.decide_within, default=False)
    return f"{claim.what} is paid for" if approved else f"{claim.what} is not paid for"


async def main(url: str = "sqlite:///examples.db") -> None:
    async with serve(url, expense) as store:
        train, dinner = uuid4(), uuid4()
        await expense.start(store, train, Claim("the train", timedelta(days=3)))
        await expense.start(store, dinner, Claim("the dinner", timedelta(seconds=1)))

        # Any process can signal, even before the workflow waits. Nobody approves the dinner.
        await expense.signal(store, train, "approved", True)
        for key in (train, dinner):
            match await expense.result(store, key, wait=timedelta(minutes=1)):
                case Finished(outcome):
                    print(outcome)
                case other:
                    raise RuntimeError(f"the claim was not decided: {other}")

        late = await expense.signal(store, dinner, "approved", True)
        print(f"a signal after the timeout: first={late.first}, stored value={late.value}")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
