"""What the steps of a story act on."""

import asyncio

BEAT = 0.2  # seconds between two actions of a client


class World:
    """`done` lists the actions that have begun. `child_queue` is for `run.child(queue=)`."""

    def __init__(self) -> None:
        self.reset()

    def reset(self, child_queue: str | None = None) -> None:
        self.done: list[str] = []
        self.down: set[str] = set()
        self.child_queue = child_queue
        self.released = asyncio.Event()

    def outage(self, *actions: str) -> None:
        """From now on these actions fail, and no others."""
        self.down = set(actions)

    def repair(self) -> None:
        self.down = set()


world = World()


async def do(action: str) -> str:
    world.done.append(action)
    if action in world.down:
        raise ConnectionError(f"{action} is down")
    return action


async def do_slowly(action: str) -> str:
    """Lasts until after the client's next action."""
    await do(action)
    await beat(1.5)
    return await do(f"{action} ends")


async def do_until_released(action: str) -> str:
    await do(action)
    await world.released.wait()
    return await do(f"{action} ends")


async def hang_while_down(action: str) -> str:
    world.done.append(action)
    if action in world.down:
        await asyncio.Event().wait()
    return action


async def beat(count: float = 1) -> None:
    """Lets the workers become idle, unless a call is stalled. No story may rely on that."""
    await asyncio.sleep(BEAT * count)


async def after(beats: float, call):
    await beat(beats)
    return await call()
