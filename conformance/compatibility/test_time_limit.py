"""A command that stalls says where."""

import os
import sys

from conformance.compatibility.time_limit import watched

PROGRAM = """
import asyncio, pathlib, subprocess, sys

async def wait_forever():
    asyncio.get_running_loop().call_soon(pathlib.Path("ready").write_text, "")
    await asyncio.Event().wait()

async def main():
    await wait_forever()

def wait_for_child():
    subprocess.run([sys.executable, __file__, "child"], capture_output=True)

asyncio.run(main()) if "child" in sys.argv else wait_for_child()
"""


def test_a_stall_shows_the_threads_and_tasks_of_each_process(tmp_path):
    (tmp_path / "program.py").write_text(PROGRAM)
    os.mkfifo(tmp_path / "ready")
    with watched([sys.executable, "program.py"], tmp_path, os.environ) as command:
        (tmp_path / "ready").read_text()
        status, output = command.finish(0)
    assert status is None
    assert output.count("\nProcess ") == 2
    assert "in wait_for_child" in output
    assert "in wait_forever" in output
