"""`python -m durable_redis`, which interrupts itself: a test that polls could miss the moment.

The first argument is `stop`, for SIGSTOP as soon as records are being copied, or the number of
scripts after which it gets SIGKILL.
"""

import itertools
import os
import signal
import sys

from durable_redis.__main__ import main
from durable_redis._server import Server

if __name__ == "__main__":
    when, scripts, run = sys.argv.pop(1), itertools.count(1), Server.run_unchecked

    async def interrupting(server, *arguments):
        reply = await run(server, *arguments)
        if when != "stop":
            if next(scripts) == int(when):
                os.kill(os.getpid(), signal.SIGKILL)
        elif await server.send("KEYS", b"*:layout:l:*") and Server.run_unchecked is interrupting:
            Server.run_unchecked = run
            os.kill(os.getpid(), signal.SIGSTOP)
        return reply

    Server.run_unchecked = interrupting
    sys.exit(main())
