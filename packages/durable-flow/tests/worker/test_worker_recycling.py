"""A worker that replaces its process after each run still acts as one worker."""

import sys

import pytest

from durable_core import Finished

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="--preload needs Linux"),
]

POOL = """
import multiprocessing, time
from troubled_jobs import client

@client.job(name="render")
def render(name: str) -> None:
    with multiprocessing.get_context("fork").Pool(2, maxtasksperchild=1) as pool:
        pool.map(time.sleep, [0, 0, 0, 0], 1)
        pool.apply_async(time.sleep, [600]).wait(0.5)
"""


def test_each_queue_gets_processes(project):
    for queue in "default", "mail":
        for number in range(6):
            name = f"{queue}-{number}"
            project.client.start(f"quick/{name}", {"name": name}, queue=queue)
    with project.worker("--queues default,mail --max-runs 1 --preload --burst") as running:
        assert running.wait() == 0
    assert {name.partition("-")[0] for name, _, _ in project.runs[:6]} == {"default", "mail"}
    assert [worker.is_active for worker in project.client.workers()] == [False]


def test_the_worker_is_alive_while_its_process_is_being_replaced(project):
    (project.folder / "application.py").write_text(
        "import time\n"
        "from pathlib import Path\n"
        "from troubled_jobs import quick\n"
        "def observe(store):\n"
        "    while Path('runs').exists() and not Path('go').exists():\n"
        "        time.sleep(0.02)\n"
        "    return lambda event: None\n"
    )
    project.module = "application"
    project.enqueue("quick", "first")
    with project.worker("--max-runs 1 --preload --observer application:observe") as running:
        running.wait_for("the old worker-1")
        (worker,) = project.client.workers()
        assert (worker.is_active, worker.queues) == (True, ("default",))
        project.release()
        running.workers(2)
        assert running.stop() == 0
    assert [(one.worker, one.is_active) for one in project.client.workers()] == [
        (worker.worker, False)
    ]


def test_a_pool_that_replaces_its_processes_can_end_them(project):
    (project.folder / "application.py").write_text(POOL)
    project.module = "application"
    project.enqueue("render", "1")
    with project.worker("--preload") as running:
        assert project.outcome("render/1") == Finished(None)
        assert running.stop() == 0
