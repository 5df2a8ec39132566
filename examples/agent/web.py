"""The page: ask, watch the answer come, and say whether money may go back."""

import json
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Annotated
from uuid import uuid4

from fastapi import FastAPI, Form, Header
from fastapi.responses import FileResponse, PlainTextResponse, StreamingResponse

from durable_core import Durable, answer, start, told


async def events(durable: Durable, chat: str, after: int) -> AsyncGenerator[str]:
    """Give what the agent tells, as server-sent events, from what the browser saw last."""
    async for entry in told(durable, f"support/{chat}", after=after):
        yield f"id: {entry.number}\ndata: {json.dumps([entry.step, entry.token, entry.value])}\n\n"
    yield "event: ended\ndata:\n\n"


def site(durable: Durable) -> FastAPI:
    """Return the application. In a real one only the shop's own people may answer."""
    app = FastAPI()

    @app.get("/")
    async def page() -> FileResponse:
        return FileResponse(Path(__file__).with_name("page.html"))

    @app.post("/chats", response_class=PlainTextResponse)
    async def ask(question: Annotated[str, Form()]) -> str:
        chat = uuid4().hex
        await start(durable, f"support/{chat}", question)
        return chat

    @app.get("/events/{chat}")
    async def watch(chat: str, last_event_id: Annotated[int, Header()] = 0) -> StreamingResponse:
        return StreamingResponse(
            events(durable, chat, last_event_id), media_type="text/event-stream"
        )

    @app.post("/answers/{chat}", status_code=204)
    async def approve(
        chat: str, key: Annotated[str, Form()], yes: Annotated[bool, Form(alias="answer")]
    ) -> None:
        await answer(durable, f"support/{chat}", key, yes)

    return app
