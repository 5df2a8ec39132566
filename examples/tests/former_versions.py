"""An order before and after a patch, for the tests of the page on versioning."""

from datetime import timedelta

from durable_flow import GiveUp, Retry, Run, Saga, Undone, workflow


class Declined(Exception): ...


async def charge(customer: str, key: str) -> None: ...  # the bank drops a repeated key
async def refund(key: str) -> None: ...  # does nothing if the key is unknown


@workflow(retry=Retry.forever())
async def order(run: Run, customer: str) -> str:
    key = run.idempotency_key("charge")
    try:
        async with Saga(run) as saga:
            saga.undo("refund", refund, key)
            await run.step("charge", charge, customer, key, failures=(Declined,))
            await run.sleep("pack", timedelta(days=1))
    except Undone as undone:
        return undone.reason
    return "packed"


async def check_fraud(customer: str) -> bool:
    return customer != "Mallory"


@workflow(name="order", retry=Retry.forever())
async def order_with_a_check(run: Run, customer: str) -> str:
    key = run.idempotency_key("charge")
    try:
        async with Saga(run) as saga:
            saga.undo("refund", refund, key)
            # Below all undos, and above the charge.
            if await run.patched("fraud check"):  # False if the order's charge is recorded
                is_safe = await run.step("fraud check", check_fraud, customer)
                if not is_safe:
                    raise GiveUp("suspected fraud")  # `return` would skip the refund
            await run.step("charge", charge, customer, key, failures=(Declined,))
            await run.sleep("pack", timedelta(days=1))
    except Undone as undone:
        return undone.reason
    return "packed"
