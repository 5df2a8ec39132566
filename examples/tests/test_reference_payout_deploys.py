"""The two deploys with which "Upgrading" changes the bank's key in the entity guide's account."""

from datetime import timedelta

import pytest

from durable_conformance.testing import skip_time
from durable_flow.runtime import Worker, cancel, workflows
from examples.tests.pages import GUIDE, blocks_of

IMPORTS = "from durable_flow import CurrentRequest, current_job, entity\n"
PARAMETER = ", payout: str) -> None:"
ARGUMENT = "request.key, cents, payout)"


def account_after(deploys):
    """Returns what the guide's account defines, with the key of 0.13 or after some deploys."""
    (source,) = [block for block in blocks_of(GUIDE / "entities.md") if "def pay_out(" in block]
    assert (source.count(PARAMETER), source.count(ARGUMENT)) == (2, 1)
    if deploys == 0:
        head = ") -> None:\n    payout = current_job().id"
    else:
        head = ", payout: str | None = None) -> None:\n    payout = payout or current_job().id"
    source = source.replace(PARAMETER, head)
    if deploys < 2:
        source = source.replace(ARGUMENT, "request.key, cents)")
    defined = {"__name__": "entities"}
    exec(compile(IMPORTS + source, "entities.md", "exec", dont_inherit=True), defined)
    return defined


class Bank:
    """Pays or rejects. The reply to its first request is lost."""

    def __init__(self, *, rejects):
        self.paid = {}
        self._rejects = rejects
        self._has_lost_reply = False

    def serve(self, code):
        """Returns the functions of some code, which now calls this bank."""

        async def transfer(_customer: str, cents: int, key: str) -> None:
            if not self._rejects:
                self.paid.setdefault(key, cents)
            if not self._has_lost_reply:
                self._has_lost_reply = True
                raise TimeoutError
            if self._rejects:
                raise code["Rejected"]

        async def is_transferred(key: str) -> bool:
            return key in self.paid

        code.update(transfer=transfer, is_transferred=is_transferred)
        return [code["account"], code["pay_out"]]


@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("rejects", [False, True])
@pytest.mark.parametrize(("first", "second"), [(0, 1), (1, 0), (1, 2), (2, 1)])
async def test_a_payout_is_paid_or_refunded_once_whichever_worker_goes_on(
    durable, first, second, rejects, is_cancelled
):
    bank, before, after = Bank(rejects=rejects), account_after(first), account_after(second)
    await before["account"].send(durable, 7, before["Deposit"](500), once="deposit")
    await before["account"].send(durable, 7, before["Withdraw"](200), once="click")
    await Worker(durable).settle(bank.serve(before))
    (job,) = await workflows(durable, prefix="pay_out/")
    assert job.state != "finished"
    if is_cancelled:
        await cancel(durable, job.workflow)
    await skip_time(durable, bank.serve(after), until=timedelta(hours=1))
    books = (await after["account"].state(durable, 7)).balance, list(bank.paid.values())
    assert books == ((500, []) if rejects else (300, [200]))
