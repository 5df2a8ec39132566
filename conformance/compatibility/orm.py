"""A program with ORM steps and `django.tasks`, in the database of the store.

    python -m conformance.compatibility.orm COMMAND LAYOUT URL

work      with a release: leaves workflows and tasks in every state, and is killed inside a step
report    with a release: prints what it reads from the store
steps     with this code: finishes the workflows, and prints their results and the new rows
tasks     with this code: finishes the tasks, and prints their results before and afterwards

`work` and `tasks` need Django 6. The fixtures hold the histories and the paths of the tasks: leave
the existing ones as they are.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import signal
import sys
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta
from typing import Any, cast

import django
import psycopg.conninfo
import sqlalchemy
from django.conf import settings
from django.db import connection, transaction
from sqlalchemy.orm import Session, sessionmaker

import durable_core
import durable_flow.runtime
from conformance.compatibility.workflows import CENTURY
from conformance.compatibility.write import observe
from durable_core import Catalog, Finished
from durable_flow.runtime import Run, Worker
from durable_flow.sqlalchemy import transactional

ORDERS = ["django/waiting", "django/killed", "alchemy/waiting"]
_BACKEND = "durable_flow.django.tasks"
_TASKS = "conformance.compatibility.orm_tasks"


def configure(url: str) -> sqlalchemy.Engine:
    """Points Django at the database, and returns SQLAlchemy's engine for it."""
    database: dict[str, object]
    if url.startswith("sqlite"):
        database = {"ENGINE": "django.db.backends.sqlite3", "NAME": url.removeprefix("sqlite:///")}
        database["OPTIONS"] = {"transaction_mode": "IMMEDIATE"}
    else:
        options = psycopg.conninfo.conninfo_to_dict(url)
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname")}
        database["OPTIONS"] = options
        database["USER"] = options.pop("user", "")
    settings.configure(
        INSTALLED_APPS=["durable_flow.django"],
        DATABASES={"default": database},
        TASKS={"default": {"BACKEND": f"{_BACKEND}.DurableBackend"}},
        IS_OLD=sys.argv[1] == "work",
    )
    django.setup()
    return sqlalchemy.create_engine(url.replace("postgresql://", "postgresql+psycopg://"))


class Program:
    """The commands."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._engine = configure(url)
        self._who = "old" if settings.IS_OLD else "new"
        asyncio.run(self._seen())  # creates or migrates the store's tables, as `migrate` does
        with connection.cursor() as cursor:
            cursor.execute("CREATE TABLE IF NOT EXISTS booking (step text, who text)")

    def _orders(self) -> dict[str, Callable[[Run], Awaitable[object]]]:
        from durable_flow.django import atomic

        @atomic
        def with_django(step: str) -> str:
            with connection.cursor() as cursor:
                cursor.execute("INSERT INTO booking VALUES (%s, %s)", [step, self._who])
            if settings.IS_OLD and step == "django/killed last":
                os.kill(os.getpid(), signal.SIGKILL)
            return self._who

        @transactional(sessionmaker(self._engine))
        def with_alchemy(session: Session, step: str) -> str:
            insert = sqlalchemy.text("INSERT INTO booking VALUES (:step, :who)")
            session.execute(insert, {"step": step, "who": self._who})
            return self._who

        async def order(run: Run) -> object:
            book = with_django if run.workflow.startswith("django/") else with_alchemy
            first = await run.step("first", book, f"{run.workflow} first")
            await run.awaiting("go", str)
            return [first, await run.step("last", book, f"{run.workflow} last")]

        return {"django": order, "alchemy": order}

    def _settle(self, queue: str, bodies: Any) -> None:
        from durable_flow.django import worker_context

        async def settle() -> None:
            lease = timedelta(seconds=20)
            async with durable_core.open(self._url, queue=queue, lease=lease) as store:
                with worker_context():
                    await Worker(store, name=f"{self._who} worker").settle(bodies)

        asyncio.run(settle())

    def _settle_tasks(self) -> None:
        self._settle("default", importlib.import_module(_BACKEND).run_task)

    async def _seen(self) -> dict[str, object]:
        async with durable_core.open(self._url) as store:
            listed = await cast("Catalog", store).workflows()
            return {one.workflow: await observe(store, one.workflow) for one in listed}

    def work(self) -> None:
        """Brings the tasks and the workflows into their states. The last step kills the process."""
        from durable_flow.django import client

        tasks = importlib.import_module(_TASKS)
        tasks.greet.enqueue("done", mark="!")
        tasks.greet.enqueue("failed", mark="!")
        self._settle_tasks()
        with transaction.atomic():
            tasks.greet.using(priority=10).enqueue("ready", mark="?")
            tasks.greet.using(run_after=datetime.now(UTC) + CENTURY).enqueue("distant", mark=".")
            for workflow in ORDERS:
                client.start(workflow, None, queue="orders")
        self._settle("orders", self._orders())
        client.signal("django/killed", "go", "yes")
        self._settle("orders", self._orders())

    def report(self) -> object:
        """Returns what the store says of each workflow."""
        return {"workflows": asyncio.run(self._seen())}

    def steps(self) -> object:
        """Finishes the workflows. Returns their results, and the rows that this code wrote."""
        from durable_flow.django import client

        for workflow in ORDERS:
            client.signal(workflow, "go", "yes")
        self._settle("orders", self._orders())
        ends = {workflow: client.call(durable_flow.runtime.result, workflow) for workflow in ORDERS}
        with connection.cursor() as cursor:
            cursor.execute("SELECT step FROM booking WHERE who = 'new'")
            rows = sorted(step for (step,) in cursor.fetchall())
        results = {
            workflow: end.value if isinstance(end, Finished) else repr(end)
            for workflow, end in ends.items()
        }
        return {"results": results, "rows": rows}

    def tasks(self) -> object:
        """Retries the failed task, and runs what is due. Returns the tasks before and after."""
        from durable_flow.django import client

        greet = importlib.import_module(_TASKS).greet
        ids = [one for one in asyncio.run(self._seen()) if one.startswith("django-task/")]

        def results() -> dict[str, object]:
            found = [greet.get_result(one.removeprefix("django-task/")) for one in ids]
            return {
                result.args[0]: [
                    result.status,
                    result.return_value if result.status == "SUCCESSFUL" else None,
                    [error.exception_class_path for error in result.errors],
                    result.task.priority,
                ]
                for result in found
            }

        before = results()
        for workflow in ids:
            client.call(durable_flow.runtime.revive, workflow)
        self._settle_tasks()
        return {"before": before, "after": results()}


if __name__ == "__main__":
    _, part, _, address = sys.argv
    print(json.dumps(getattr(Program(address), part)()))
