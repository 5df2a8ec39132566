"""Runs one workflow of a reference page, against services that note their effects."""

import re
from datetime import timedelta
from pathlib import Path

from durable_conformance.testing import skip_time
from durable_core import Failed
from durable_flow.runtime import revive
from examples.tests.pages import GUIDE


class ReferenceShop:
    def __init__(self, page, store):
        """Takes the name of a page, or that of a Python file in this folder."""
        if page.endswith(".py"):
            self.code = Path(__file__).with_name(page).read_text("utf-8")
        else:
            text = (GUIDE.parent / f"reference/{page}.md").read_text("utf-8")
            self.code = "\n".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL))
        self.store = store
        self.done = []
        self.down = ()
        self.deploy()

    def deploy(self, old="", new=""):
        """Loads the page's code, with one change."""
        assert old in self.code
        self.page = {"__name__": __name__}
        exec(self.code.replace(old, new), self.page)
        self.page["notify"] = self._note
        for name in "charge", "ship", "refund":
            self.page[name] = self._service(name)

    async def _note(self, effect: str) -> None:
        if effect in self.down:
            raise ConnectionError(f"cannot {effect}")
        self.done.append(effect)

    def _service(self, name):
        async def call(_key: str) -> None:
            await self._note(name)

        return call

    async def work(self, down=(), hours=3):
        """Lets time pass, by default enough for `Retry()` to give up."""
        self.down = down
        names = re.findall(r"@workflow.*\nasync def (\w+)", self.code)
        functions = [self.page[name] for name in names]
        await skip_time(self.store, functions, until=timedelta(hours=hours))

    async def start(self, name, **conditions):
        self.started = self.page[name]
        await self.started.start(self.store, 1)
        await self.work(**conditions)

    async def signal(self, name, value):
        await self.started.signal(self.store, 1, name, value)

    async def cancel(self):
        await self.started.cancel(self.store, 1)

    async def retry(self, *, force=False):
        await revive(self.store, self.started.id(1), force=force)

    async def outcome(self, **conditions):
        """Lets time pass, and returns the workflow's state and all effects so far."""
        await self.work(**conditions)
        ended = await self.started.result(self.store, 1)
        if isinstance(ended, Failed) and ended.cancelled:
            return "cancelled", self.done
        return (await self.started.status(self.store, 1)).state, self.done
