"""The web service. Its workflows run in the same process, on the store that DURABLE_URL names."""

import os
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated
from uuid import UUID

from fastapi import Depends, FastAPI, HTTPException, Request
from fastapi.responses import FileResponse, JSONResponse

from durable_flow import Failed, Finished, NotAsked, Store, serve
from durable_flow.schedule import schedule
from examples.documents.workflows import Document, Summary, document, nightly


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncGenerator[None]:
    async with serve(
        os.environ.get("DURABLE_URL", "sqlite:///documents.db"), document, nightly
    ) as app.state.store:
        await schedule(app.state.store, nightly, "0 3 * * *", zone="Europe/Berlin", missed="last")
        yield


def opened(request: Request) -> Store:
    store: Store = request.app.state.store
    return store


Opened = Annotated[Store, Depends(opened)]
app = FastAPI(lifespan=lifespan)


@app.post("/documents", status_code=202)
async def submit(number: UUID, doc: Document, store: Opened) -> UUID:
    # The client makes up the number, so a repeated request submits no second document.
    await document.start(store, number, doc)
    return number


@app.get("/documents")
async def newest(store: Opened) -> Sequence[str]:
    prefix = f"{document.workflow_name}/"
    return [one.workflow.removeprefix(prefix) for one in await store.workflows(prefix=prefix)]


@app.get("/documents/{number}")
async def show(number: str, store: Opened) -> Summary | dict[str, str | int]:
    match await document.result(store, number):
        case Finished(summary):
            return summary
        case Failed(reason, cancelled):
            return {"state": "cancelled" if cancelled else "failed", "why": reason}
        case _:
            records = await store.checkpointer.load(document.id(number))
    if not records:
        raise HTTPException(404)
    return {"state": "in progress", "pages": sum(key.startswith("page ") for key in records)}


@app.post("/documents/{number}/approval")
async def approve(number: str, approved: bool, store: Opened) -> bool:
    # Unlike `signal`, `answer` refuses an approval that comes before the document has been read.
    return (await document.answer(store, number, "approved", approved)).first


@app.post("/documents/{number}/cancellation")
async def stop(number: str, store: Opened) -> None:
    await document.cancel(store, number, "cancelled by the user")


@app.exception_handler(NotAsked)
async def refused(_: Request, error: Exception) -> JSONResponse:
    return JSONResponse({"detail": str(error)}, status_code=409)


@app.get("/")
async def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("page.html"))
