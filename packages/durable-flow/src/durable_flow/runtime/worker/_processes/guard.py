"""A script that becomes a worker process, and leaves a guard behind in its process group.

The guard kills the group when standard input ends. Standard input is a pipe which only the
supervisor holds, and so ends however the supervisor does. A thread of the worker could not do this,
because a step may hold the GIL, and `PR_SET_PDEATHSIG` exists only on Linux and spares the
subprocesses of steps.

The script runs without `site`, and imports only the standard library.
"""

import json
import os
import signal

# The variable with the worker's command line. As an argument, it would make the guard look like the
# worker in the process list.
COMMAND = "_DURABLE_COMMAND"


def interpreter_arguments() -> list[str]:
    """Returns the arguments that make Python run this module."""
    if os.path.isfile(__file__):
        return [__file__]
    # This module is in a zip file, from which Python can import it but not run it.
    program = "import sys; sys.path.append(sys.argv[1]); import guard; guard._launch()"
    return ["-c", program, os.path.dirname(__file__)]


def _guard() -> None:
    try:
        os.closerange(1, 3)
        os.read(0, 1)
    finally:
        os.killpg(0, signal.SIGKILL)


def _launch() -> None:
    command = json.loads(os.environ.pop(COMMAND))
    # The guard keeps all signals blocked, because systemd sends SIGTERM to every process of a
    # service.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    if os.fork() == 0:
        _guard()
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.execv(command[0], command)


if __name__ == "__main__":
    _launch()
