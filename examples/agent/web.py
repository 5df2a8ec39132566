"""The web application: ask a question, stream the reply, and approve a refund."""

import json
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Annotated
from uuid import UUID

from fastapi import FastAPI, Form, Header
from fastapi.responses import FileResponse, PlainTextResponse, StreamingResponse

from durable_flow import Store, told
from examples.agent.support import support


async def events(store: Store, chat: str, after: int) -> AsyncGenerator[str]:
    """Yield the agent's stream as server-sent events, after the last one received."""
    async for entry in told(store, support.id(chat), after=after):
        yield f"id: {entry.number}\ndata: {json.dumps([entry.step, entry.token, entry.value])}\n\n"
    yield "event: ended\ndata:\n\n"


def site(store: Store) -> FastAPI:
    """Return the application. In production, restrict approvals to staff."""
    app = FastAPI()

    @app.get("/")
    async def page() -> FileResponse:
        return FileResponse(Path(__file__).with_name("page.html"))

    @app.post("/chats", response_class=PlainTextResponse)
    async def ask(chat: Annotated[UUID, Form()], question: Annotated[str, Form()]) -> str:
        # The page makes up the id, so a repeated request starts no second chat.
        await support.start(store, chat, question)
        return str(chat)

    @app.get("/events/{chat}")
    async def watch(chat: str, last_event_id: Annotated[int, Header()] = 0) -> StreamingResponse:
        return StreamingResponse(events(store, chat, last_event_id), media_type="text/event-stream")

    @app.post("/answers/{chat}", status_code=204)
    async def approve(
        chat: str, key: Annotated[str, Form()], yes: Annotated[bool, Form(alias="answer")]
    ) -> None:
        # The page shows the question before the workflow has begun to wait, so `answer` could fail.
        await support.signal(store, chat, key, yes)

    return app
