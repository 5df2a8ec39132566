"""Programs that show which steps run again when a failed workflow is retried."""

from durable_flow import Retry, Run, workflow


async def notify(text: str) -> None: ...  # may be sent twice


@workflow
async def greeting(run: Run) -> None:
    await run.step("hello", notify, "hello", retry=Retry())
    await run.step("offer", notify, "offer", retry=Retry())


@workflow
async def polite_greeting(run: Run) -> None:
    try:
        await run.step("offer", notify, "offer", retry=Retry())
    finally:
        await run.step("goodbye", notify, "goodbye", retry=Retry())


@workflow
async def announcement(run: Run) -> None:
    try:
        await run.step("mail", notify, "mail")  # has neither `retry=` nor `failures=`
    except ConnectionError:
        await run.step("alert", notify, "alert", retry=Retry())
        raise
