"""A command whose reader has left, as in `durable show order/1 | head`."""

import os
import subprocess
import sys

import pytest

from durable_console._cli.options import Trouble, run_command
from durable_flow.blocking import BlockingClient


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="Windows reports a closed pipe as EINVAL")
def test_it_ends_without_a_message(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    with BlockingClient(url) as client:
        client.start("order/1")
    program = "from durable_console._cli import main; main()"
    command = [sys.executable, "-c", program, "show", "order/1", "--store", url]
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer) as output:
        done = subprocess.run(command, stdout=output, stderr=subprocess.PIPE, timeout=60)
    assert (done.returncode, done.stderr) == (1, b"")


def test_the_broken_pipe_of_a_store_is_reported():
    async def read() -> None:
        raise BrokenPipeError("to the server")

    with pytest.raises(Trouble, match="to the server"):
        run_command(read)
