"""A document is read, approved and published. A second workflow sends a nightly report."""

from datetime import datetime, timedelta

from pydantic import BaseModel

from durable_flow import Cancelled, Retry, Run, workflow
from examples.documents.services import publish, read_page, send_report, throw_away

PATIENTLY = Retry(first=timedelta(seconds=0.2), most=timedelta(minutes=5))


class Document(BaseModel):
    title: str
    pages: int = 20


class Summary(BaseModel):
    state: str
    words: int
    receipt: str | None = None


@workflow(retry=PATIENTLY)
async def document(run: Run, doc: Document) -> Summary:
    try:
        words = sum(await run.each("page", read_page, range(doc.pages), at_once=4))
        if not await run.awaiting("approved", bool, timeout=timedelta(days=2), default=False):
            await run.step("thrown away", throw_away, doc.title)
            return Summary(state="rejected", words=words)
        receipt = await run.step("published", publish, doc.title, run.idempotency_key("published"))
        return Summary(state="published", words=words, receipt=receipt)
    except Cancelled:  # a crashed worker may have published it without recording that
        await run.step("cleaned up", throw_away, doc.title)
        raise


@workflow(retry=PATIENTLY)
async def nightly(run: Run, due: datetime) -> None:
    """A workflow, because a periodic job is not told when it was due, and a run may be late."""
    await run.step("report", send_report, due)
