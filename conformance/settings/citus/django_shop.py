"""A Django project in one file. Run it with the coordinator's port, a schema and a far id."""

import asyncio
import sys

import django
from django.conf import settings
from django.core.management import call_command
from django.db import models, transaction

import durable_core
import durable_flow.runtime


def main(port, schema, far):
    """Prints how a workflow ends that writes on its node, and one that writes on another."""
    database = {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "127.0.0.1",
        "PORT": port,
        "NAME": "postgres",
        "USER": "postgres",
    }
    settings.configure(
        DATABASES={"default": database},
        INSTALLED_APPS=["durable_flow.django"],
        DURABLE={"OPTIONS": {"schema": schema, "layout": "citus", "single_node": True}},
    )
    django.setup()
    from durable_flow.django import atomic, client, store_options, store_url, worker_context

    class Order(models.Model):
        id = models.TextField(primary_key=True)

        class Meta:
            app_label = "shop"
            db_table = f'"{schema}"."orders"'
            managed = False

    @atomic
    def insert(row) -> str:
        Order.objects.create(id=row)
        return row

    async def order(run):
        return await run.step("insert", insert, await run.input(str))

    async def work():
        async with durable_core.open(store_url(), **store_options()) as store:
            worker = durable_flow.runtime.Worker(store, retry=durable_core.Retry(attempts=1))
            await worker.settle({"django": order})

    call_command("migrate", verbosity=0)
    with transaction.atomic():
        Order.objects.create(id="django/near")
        client.start("django/near", "django/near")
    client.start("django/far", far)
    with worker_context():
        asyncio.run(work())
    for workflow in ("django/near", "django/far"):
        print(client.result(workflow))
    client.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
