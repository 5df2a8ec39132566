"""`Passage`: one call at the gates, as a limit or a guard sees it."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextlib import contextmanager

from durable_core._interpreter.uncancellable import until_done
from durable_core.contract import T, Wait
from durable_core.hooks.gate import Entrance


class Passage:
    """Implements `GatedCall`.

    Attributes:
        wait: What a gate has last told the call to wait for.
        entrance: Where the step wants a slot, until it has one.
    """

    def __init__(self, key: str, news: asyncio.Event) -> None:
        self.key = key
        self.poll: float | None = None
        self.is_woken = False
        self.wait: Wait | None = None
        self.entrance: Entrance | None = None
        self.before_function: Callable[[], Awaitable[None]] | None = None
        self.take_extra_time: Callable[[], float] = float
        self._news = news
        self._following: Wait | None = None
        self._timer: asyncio.TimerHandle | None = None

    def set_wait(self, wait: Wait | None) -> None:
        """Begins a wait, or ends the present one."""
        if self._timer is not None:
            self._timer.cancel()
        self.wait = wait
        self.is_woken = False
        if wait is not None and self.poll:
            self._timer = asyncio.get_running_loop().call_later(self.poll, self.go_on)

    @property
    def is_waiting(self) -> bool:
        return self.wait is not None

    def go_on(self) -> None:
        if self.is_waiting:
            self.is_woken = True
            self._news.set()

    def follow(self, wait: Wait, /) -> None:
        self._following = wait

    def wake_unless_following(self) -> None:
        """Has the call ask again, unless another one asks for it."""
        if self.wait is not self._following:
            self.go_on()

    async def complete(self, request: Coroutine[object, object, T], /) -> T:
        asking = asyncio.create_task(request)
        await until_done(asking, lambda: None)
        return asking.result()

    @contextmanager
    def checking(
        self, before_function: Callable[[], Awaitable[None]], take_extra_time: Callable[[], float]
    ) -> Generator[None]:
        self.before_function, self.take_extra_time = before_function, take_extra_time
        try:
            yield
        finally:
            self.before_function, self.take_extra_time = None, float
