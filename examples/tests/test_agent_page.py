"""The agent's page in a real browser, while its server is killed or a step is retried."""

import asyncio
from pathlib import Path

import pytest

from browser import MISSING, chromium
from durable_conformance.servers import free_port
from examples.agent.bank import Bank
from examples.payments.fleet import program


async def listening(port: str) -> None:
    """Wait until the server is there."""
    async with asyncio.timeout(60):
        while True:
            try:
                _, writer = await asyncio.open_connection("127.0.0.1", int(port))
                writer.close()
                break
            except ConnectionRefusedError:
                await asyncio.sleep(0.1)


@pytest.mark.slow
@pytest.mark.skipif(bool(MISSING), reason=MISSING)
async def test_a_page_shows_an_answer_once_though_the_server_is_killed_in_the_middle_of_it(
    store: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The page comes back by itself, clears the half sentence, and shows the whole one."""
    port, bank = str(free_port()), Bank(tmp_path / "bank.db")
    monkeypatch.setenv("BANK", str(bank.path))
    with chromium() as browser:
        async with program("examples.tests.stalling_agent", port, store) as server:
            await listening(port)
            await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}")
            await asyncio.to_thread(browser.click, "#ask button")
            await asyncio.to_thread(browser.wait_for, "main", "May I call refund")
            await asyncio.to_thread(browser.click, "main button")
            await asyncio.to_thread(browser.wait_for, "main", "Your tea")
            server.kill()
            await server.wait()
        half = browser.text("main p:last-child")
        async with program("examples.agent", port, store):
            await listening(port)
            await asyncio.to_thread(browser.wait_for, "main", "You have 4.50 back.")
            assert browser.text("main p:last-child") == "Your tea was lost. You have 4.50 back."
        assert "Your tea was lost. You have 4.50 back.".startswith(half)
        assert half != "Your tea was lost. You have 4.50 back."
    assert bank.refunds() == [(7, 450, 1)]


@pytest.mark.slow
@pytest.mark.skipif(bool(MISSING), reason=MISSING)
async def test_a_page_drops_the_text_of_a_failed_attempt_with_the_same_token(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = str(free_port())
    monkeypatch.setenv("BANK", str(tmp_path / "bank.db"))
    with chromium() as browser:
        async with program("examples.tests.retrying_agent", port, f"sqlite:///{tmp_path}/a.db"):
            await listening(port)
            await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}")
            await asyncio.to_thread(browser.click, "#ask button")
            await asyncio.to_thread(browser.wait_for, "main", "It depends.")
            assert "Perhaps" not in browser.text("main")
