"""A real Prometheus scrapes a worker, with the configuration and the alert rules of the docs."""

import asyncio
import json
import re
import shutil
import socket
import subprocess
from contextlib import contextmanager
from datetime import timedelta
from itertools import count
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from opentelemetry.exporter.prometheus import PrometheusMetricReader
from opentelemetry.sdk.metrics import MeterProvider
from prometheus_client import start_http_server

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_console.telemetry import Telemetry
from durable_core import GiveUp
from durable_flow.runtime import Worker, start

PAGE = Path(__file__).parents[4] / "docs" / "how-to" / "monitoring.md"
PROMETHEUS = shutil.which("prometheus")

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(PROMETHEUS is None, reason="no prometheus: apt-get install prometheus"),
]


@contextmanager
def prometheus(folder, target_port):
    """Yields a function that asks its API. Only the waiting times differ from the docs."""
    config, rules = re.findall(r"```yaml\n(.*?)```", PAGE.read_text(), re.S)
    config = config.replace("localhost:9464", f"127.0.0.1:{target_port}").replace("15s", "250ms")
    (folder / "prometheus.yml").write_text(config)
    (folder / "durable-alerts.yml").write_text(re.sub(r"for: \w+", "for: 0s", rules))
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"

    def ask(path):
        """Returns None while the server is starting."""
        try:
            with urlopen(f"http://{address}/api/v1/{path}", timeout=30) as reply:
                return json.load(reply)["data"]
        except HTTPError as not_ready:
            not_ready.close()  # it holds the connection, and would warn when it is collected
        except OSError:
            pass
        return None

    command = [PROMETHEUS, "--config.file=prometheus.yml", f"--web.listen-address={address}"]
    with subprocess.Popen([*command, "--storage.tsdb.path=data"], cwd=folder) as server:
        try:
            yield ask
        finally:
            server.terminate()


async def test_each_alert_fires_for_its_cause_and_not_before(tmp_path):
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    provider = MeterProvider([PrometheusMetricReader()], shutdown_on_exit=False)
    telemetry = Telemetry(store, meter_provider=provider)
    exporter, _ = start_http_server(0, addr="127.0.0.1")
    numbers = count()

    async def charge(amount: int) -> None:
        if amount < 0:
            raise GiveUp("declined")

    async def payment(run):
        await run.step("charge", charge, await run.input(int))

    async def pay_until(amount, path, is_enough):
        while True:
            await start(store, f"payment/{next(numbers)}", amount)
            await Worker(store, observer=telemetry).settle({"payment": payment})
            await asyncio.sleep(0.1)
            if (data := await asyncio.to_thread(ask, path)) and is_enough(data):
                return data

    try:
        with prometheus(tmp_path, exporter.server_port) as ask:
            async with asyncio.timeout(100), telemetry.watching(timedelta(milliseconds=50)):
                query = "query?query=rate(durable_step_duration_seconds_bucket[5m])"
                await pay_until(1, query, lambda data: data["result"])
                assert (await asyncio.to_thread(ask, "alerts"))["alerts"] == []

                await start(store, "train/1", queue="gpu")
                await start(store, "train/2", queue="paused")
                await store.pause_queue("paused")
                clock.advance(timedelta(minutes=6))
                fired = await pay_until(-1, "alerts", lambda data: len(data["alerts"]) >= 3)
    finally:
        exporter.shutdown()
        exporter.server_close()
        provider.shutdown()
    labels = {one["labels"]["alertname"]: one["labels"] for one in fired["alerts"]}
    assert [one["state"] for one in fired["alerts"]] == ["firing"] * 3
    assert labels["DurableQueueBacklog"]["durable_queue"] == "gpu"
    assert labels["DurableStepErrors"]["durable_step"] == "charge"
    assert "DurableWorkflowsFailed" in labels
