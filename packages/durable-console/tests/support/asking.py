"""Asks an ASGI application, without a network."""

from __future__ import annotations

import html
import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from urllib.parse import urlencode

from starlette.types import ASGIApp, Message

import durable_console
from durable_console._web.admission import admit_everyone

console = partial(durable_console.console, admit=admit_everyone)
"""The console for tests that are not about access."""


@dataclass(frozen=True, slots=True)
class Answer:
    """What came back; the names of headers are in lower case."""

    status: int
    headers: Mapping[str, str]
    text: str


def hidden_fields(form: str) -> dict[str, str]:
    """Returns them as a browser sends them, with CR LF for each line break."""
    hidden = re.findall(r'type="hidden" name="([^"]*)" value="([^"]*)"', form)
    return {name: re.sub(r"\r\n|\r|\n", "\r\n", html.unescape(text)) for name, text in hidden}


async def confirm(app: ASGIApp, path: str, form: Mapping[str, str], **headers: str) -> Answer:
    """Posts a form, and presses the button of the confirmation if that follows."""
    answer = await ask(app, path, form, **headers)
    if answer.status != 200:
        return answer
    return await ask(app, path, {**form, **hidden_fields(answer.text)}, **headers)


async def ask(
    app: ASGIApp, path: str, form: Mapping[str, str] | None = None, **headers: str
) -> Answer:
    """Sends a GET, or a POST with a form, as a browser does that is on this machine."""
    body = b"" if form is None else urlencode(form).encode()
    given = {"host": "localhost:8090", "content-type": "application/x-www-form-urlencoded"} | {
        name.replace("_", "-"): value for name, value in headers.items()
    }
    address, _, query = path.partition("?")
    scope = {
        "type": "http",
        "http_version": "1.1",
        "method": "GET" if form is None else "POST",
        "scheme": "http",
        "path": address,
        "raw_path": address.encode(),
        "root_path": "",
        "query_string": query.encode(),
        "headers": [(name.encode(), value.encode()) for name, value in given.items()],
        "server": ("localhost", 8090),
    }
    sent: list[Message] = []

    async def receive() -> Message:
        return {"type": "http.request", "body": body, "more_body": False}

    async def send(message: Message) -> None:
        sent.append(message)

    await app(scope, receive, send)
    back = {name.decode(): value.decode() for name, value in sent[0]["headers"]}
    return Answer(
        sent[0]["status"], back, b"".join(message.get("body", b"") for message in sent[1:]).decode()
    )
