"""A store in memory with a manual clock, and the console and the CLI on it."""

import asyncio
import html
import re
import sys
from datetime import timedelta
from types import SimpleNamespace

from click.testing import CliRunner
from workbench import Workbench

from asking import ask, confirm, console, hidden_fields
from durable_conformance.memory import MemoryDurable
from durable_console._cli import main
from durable_console.doctor import examined

_LEASE = timedelta(minutes=10)


class Desk(Workbench):
    def __init__(self, monkeypatch):
        super().__init__(lease=_LEASE)
        self.site = console(self.store, may_write=True)
        opened = SimpleNamespace(
            opened=lambda: MemoryDurable(lease=_LEASE, memory=self.store.memory)
        )
        monkeypatch.setitem(sys.modules, "desk_store", opened)
        monkeypatch.setattr(sys, "path", list(sys.path))  # --app adds the working directory
        monkeypatch.delenv("DURABLE_URL", raising=False)

    async def cli(self, *words):
        arguments = [*words, "--app", "desk_store:opened"]
        return (await asyncio.to_thread(CliRunner().invoke, main, arguments)).output

    async def page(self, path):
        page = await ask(self.site, f"/{path}")
        assert page.status == 200, page.text
        return page.text.partition("<main")[2]

    async def verdicts(self, text):
        """Returns the doctor's verdict for each finding that has this text."""
        return [one.verdict for one in await examined(self.store) if text in one.said]

    async def submit(self, page, action):
        """Posts the hidden fields of a form as a browser does, and confirms if it is asked to."""
        form = page.partition(f'action="{action}"')[2].partition("</form>")[0]
        fields = hidden_fields(form)
        answer = await confirm(self.site, f"/{action}", fields, sec_fetch_site="same-origin")
        assert answer.status == 303, answer.text


def text_of(page):
    return " ".join(html.unescape(re.sub("<[^>]*>", "", page)).split())
