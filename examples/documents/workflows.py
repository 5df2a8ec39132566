"""A document is read, approved and published. A second workflow sends a nightly report."""

from datetime import datetime, timedelta

from pydantic import BaseModel

from durable_core import Cancelled, Retry, Run
from examples.documents.services import publish, read_page, send_report, throw_away

PATIENTLY = Retry(attempts=6, first=timedelta(seconds=0.2), most=timedelta(minutes=5))


class Document(BaseModel):
    title: str
    pages: int = 20


class Summary(BaseModel):
    state: str
    words: int
    receipt: str | None = None


async def document(run: Run) -> Summary:
    doc = await run.input(Document)
    try:
        words = sum(await run.each("page", read_page, range(doc.pages), at_once=4, retry=PATIENTLY))
        if not await run.awaiting("approved", bool, timeout=timedelta(days=2), default=False):
            await run.step("thrown away", throw_away, doc.title)
            return Summary(state="rejected", words=words)
        receipt = await run.step(
            "published", publish, doc.title, run.idempotency_key("published"), retry=PATIENTLY
        )
        return Summary(state="published", words=words, receipt=receipt)
    except Cancelled:  # a crashed worker may have published it without recording that
        await run.step("cleaned up", throw_away, doc.title)
        raise


async def nightly(run: Run) -> None:
    await run.step("report", send_report, await run.input(datetime), retry=PATIENTLY)
