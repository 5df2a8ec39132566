"""`--step-context`, with Flask-SQLAlchemy."""

import subprocess
import sys
from datetime import timedelta

import pytest

from durable_core import Finished
from durable_flow import worker
from durable_flow.blocking import BlockingClient

SHOP = """
import threading
from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import text
from durable_flow import workflow

app = Flask(__name__)
app.config["SQLALCHEMY_DATABASE_URI"] = "sqlite:///orders.db"
db = SQLAlchemy(app)
with app.app_context():
    db.session.execute(text("CREATE TABLE orders (id integer)"))
together = threading.Barrier(2, timeout=60)

def decide(is_saved: bool) -> None:
    if is_saved:
        db.session.execute(text("INSERT INTO orders VALUES (1)"))
    together.wait()
    if not is_saved:
        db.session.rollback()
    together.wait()
    db.session.commit()

def count() -> list[int]:
    return [db.engine.pool.checkedout(), db.session.scalar(text("SELECT count(*) FROM orders"))]

@workflow
def order(run) -> list[int]:
    run.each("decide", decide, [True, False])
    return run.step("count", count)
"""


@pytest.mark.slow
def test_each_step_has_its_own_session(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    url = f"sqlite:///{tmp_path / 'store.db'}"
    arguments = ["shop", "--store", url, "--step-context", "shop:app.app_context"]
    command = [sys.executable, "-m", "durable_flow.worker", *arguments]
    with BlockingClient(url) as client, subprocess.Popen(command, cwd=tmp_path) as process:
        try:
            client.start("order/1", None)
            assert client.result("order/1", wait=timedelta(seconds=90)) == Finished([0, 1])
        finally:
            process.kill()


def test_what_makes_no_context_is_refused_before_the_store_is_opened(tmp_path, capsys):
    arguments = ["--store", str(tmp_path / "store.db"), "--step-context", "os:sep"]
    assert worker.main(["asyncio:sleep", *arguments]) == 1
    assert "a step context is a function" in capsys.readouterr().err
    assert not list(tmp_path.iterdir())
