"""`promtool` evaluates the manual's alert rules on the metrics of a saga whose undo fails."""

import json
import re
import shutil
import subprocess
from collections import defaultdict
from datetime import timedelta
from pathlib import Path

import pytest
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_console.telemetry import Telemetry
from durable_core import GiveUp
from durable_flow import Saga
from durable_flow.runtime import Worker, start

PAGE = Path(__file__).parents[4] / "docs" / "how-to" / "monitoring.md"
PROMTOOL = shutil.which("promtool")
MINUTES = 120
UNDO_STUCK = '{alertname="DurableUndoStuck",durable_step="undo: refund"}'

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(PROMTOOL is None, reason="no promtool: apt-get install prometheus"),
]


def errors_in(reader):
    """Yields the labels and the value of each series of errors, as Prometheus names them."""
    data = reader.get_metrics_data()
    for metric in data.resource_metrics[0].scope_metrics[0].metrics if data else ():
        if metric.name == "durable.step.errors":
            for point in metric.data.data_points:
                pairs = point.attributes.items()
                labels = (f'{name.replace(".", "_")}="{value}"' for name, value in pairs)
                yield ",".join(labels), point.value


async def scrape_outage(outage, processes):
    """Returns each series with a value for each minute. The processes take turns at the undo."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    readers = [InMemoryMetricReader() for _ in range(processes)]
    providers = [MeterProvider([reader], shutdown_on_exit=False) for reader in readers]
    workers = [Worker(store, observer=Telemetry(store, meter_provider=one)) for one in providers]
    attempts = 0

    async def refund() -> None:
        nonlocal attempts
        attempts += 1
        if minute < outage:
            raise ConnectionError

    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", refund)
            raise GiveUp("declined")

    await start(store, "order/1")
    series = defaultdict(lambda: ["_"] * MINUTES)
    for minute in range(MINUTES):
        await workers[attempts % processes].settle({"order": order})
        for number, reader in enumerate(readers):
            for labels, value in errors_in(reader):
                name = f'durable_step_errors_total{{{labels},instance="{number}"}}'
                series[name][minute] = str(value)
        clock.advance(timedelta(minutes=1))
    assert series
    return [{"series": name, "values": " ".join(values)} for name, values in series.items()]


def check_alerts(folder, series, *, firing, quiet, labels=UNDO_STUCK):
    _, rules = re.findall(r"```yaml\n(.*?)```", PAGE.read_text(), re.S)
    (folder / "rules.yml").write_text(rules)
    alert = {"labels": labels, "value": 1}
    query = 'sum by (alertname, durable_step) (ALERTS{alertstate="firing"})'
    checks = [
        {"expr": query, "eval_time": f"{at}m", "exp_samples": [alert] if at in firing else []}
        for at in (*firing, *quiet)
    ]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": checks}
    (folder / "test.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}))
    subprocess.run([PROMTOOL, "test", "rules", "test.yml"], cwd=folder, check=True, timeout=100)


@pytest.mark.parametrize("processes", [1, 30])
async def test_one_stuck_undo_fires_an_alert_until_it_succeeds(tmp_path, processes):
    series = await scrape_outage(90, processes)
    check_alerts(tmp_path, series, firing=range(20, 90), quiet=[*range(20), *range(106, MINUTES)])


async def test_twin_an_undo_that_soon_recovers_fires_none(tmp_path):
    check_alerts(tmp_path, await scrape_outage(4, 1), firing=[], quiet=range(MINUTES))


def test_a_run_that_keeps_failing_fires_one_alert_across_a_gap_in_its_gauge(tmp_path):
    name = 'durable_failing_for_seconds{durable_workflow_name="order"}'
    series = [{"series": name, "values": "_x10 7200x9 stale _x5 8200x9 stale"}]
    labels = '{alertname="DurableRunKeepsFailing"}'
    check_alerts(tmp_path, series, firing=range(10, 36), quiet=[9, 52], labels=labels)


def test_a_held_workflow_fires_an_alert_until_it_goes_on(tmp_path):
    series = [{"series": 'durable_held{durable_error="HistoryLeft"}', "values": "0x9 1x9 0x30"}]
    labels = '{alertname="DurableWorkflowsHeld"}'
    check_alerts(tmp_path, series, firing=range(10, 20), quiet=[9, 31], labels=labels)
