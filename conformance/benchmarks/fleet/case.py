"""Measures one case with the release of this Python, and prints its figures as JSON."""

import asyncio
import json
import sys
from dataclasses import replace

from conformance.benchmarks.fleet import chats, limits, timers

_BUSY = chats.Users(count=6, messages=8, pause=0.05)
BUSY_CHATS = {
    "def": (chats.chat_with_def_step, _BUSY),
    "def, burst": (chats.chat_with_def_step, replace(_BUSY, burst=True)),
    "async": (chats.chat_with_async_step, _BUSY),
    "async, burst": (chats.chat_with_async_step, replace(_BUSY, burst=True)),
}


def measure(scenario: str, variant: str, url: str, workers: int, quick: bool) -> dict[str, float]:
    if scenario == "timers":
        return timers.measure(url, workers, timers=1 if quick else 10)
    if scenario == "limits":
        backlog = limits.BACKLOGS[variant]
        return asyncio.run(limits.measure(url, backlog._replace(workflows=6) if quick else backlog))
    if scenario == "cpu":
        chat, users = BUSY_CHATS[variant]
    elif scenario == "cheap":
        chat, users = chats.cheap_chat, chats.Users(count=6, messages=12, pause=0.1)
    else:
        from conformance.benchmarks.fleet.agent import agent_chat  # takes a second

        chat, users = agent_chat, chats.Users(count=1, messages=10, pause=0.05, earlier=18)
    if quick:
        users = replace(users, count=1, messages=1, earlier=1)
    return chats.measure(url, workers, chat, users)


if __name__ == "__main__":
    print(json.dumps(measure(**json.loads(sys.argv[1]))))
