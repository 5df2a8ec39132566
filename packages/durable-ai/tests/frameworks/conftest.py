"""What the tests of all frameworks share: a provider on loopback, and a workflow that is
replayed.
"""

import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest
from agents import set_tracing_disabled
from openai import AsyncOpenAI

from durable_ai.langgraph import questions
from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Run, Worker, answer, start, status


class Provider(BaseHTTPRequestHandler):
    """Gives the answers in `server.answers` one after the other: a status, headers, and a body or a
    list of events.
    """

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        code, headers, body = self.server.answers.pop(0)
        is_stream = isinstance(body, list)
        self.send_response(code)
        for name, value in {
            "Content-Type": "text/event-stream" if is_stream else "application/json",
            **headers,
        }.items():
            self.send_header(name, value)
        self.end_headers()
        text = (
            "".join(f"data: {json.dumps(event)}\n\n" for event in body)
            if is_stream
            else json.dumps(body)
        )
        self.wfile.write(text.encode())

    def log_message(self, *args) -> None:
        pass


@pytest.fixture(scope="session")
def server() -> Iterator[HTTPServer]:
    with HTTPServer(("127.0.0.1", 0), Provider) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
async def provider(server, monkeypatch):
    """The server, with no answers yet, and with a `client` of OpenAI's that asks it."""
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    server.answers = []
    async with AsyncOpenAI(
        base_url=f"http://127.0.0.1:{server.server_port}", api_key="none", max_retries=0
    ) as server.client:
        yield server


@pytest.fixture(scope="session", autouse=True)
def no_exporter() -> None:
    set_tracing_disabled(True)


@pytest.fixture
def passes():
    """Runs a function in a workflow and approves all that it asks; returns what it gave first, and
    what it gave on replay.
    """

    async def first_and_replayed(function) -> list[object]:
        given = []

        async def body(run: Run) -> None:
            given.append(await function())
            await run.awaiting("replay", bool)

        async with MemoryDurable() as store:
            await start(store, "job/1")
            while len(given) < 2:
                await Worker(store).settle({"job": body})
                found = await status(store, "job/1")
                assert not found.reason, found.reason
                keys = [question.key for question in await questions(store, "job/1")]
                for key in keys or ["replay"] * (len(given) == 1):
                    await answer(store, "job/1", key, True)
        return given

    return first_and_replayed
