"""Serves the page and runs the workflows, in any number of processes.

python -m examples.agent [PORT] [URL]
"""

import asyncio
import sys

import uvicorn

from durable_flow import serve
from examples.agent.support import support
from examples.agent.web import site


async def main(port: str = "8000", url: str = "sqlite:///agent.db") -> None:
    async with serve(url, support) as store:
        # An open stream would keep the server from shutting down. Its page reconnects.
        config = uvicorn.Config(
            site(store), port=int(port), log_level="warning", timeout_graceful_shutdown=1
        )
        await uvicorn.Server(config).serve()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
