"""`flush`, which `TransactionTestCase` calls after each test, also deletes the workflows."""

from django.core.management.commands import flush
from django.db.models.signals import post_migrate

from durable_core import Store, keys
from durable_flow.django._client import client
from durable_flow.django._settings import configuration, is_in_memory
from durable_flow.schedule._records import memo_id
from durable_flow.workflows._numbered import counter_of_run


class Command(flush.Command):
    """Django's `flush`, for the store's tables too."""

    def handle(self, **options: object) -> None:
        """Flushes, unless the user declines."""
        is_confirmed = not options["interactive"]

        def confirm(**_: object) -> None:
            nonlocal is_confirmed
            is_confirmed = True

        post_migrate.connect(confirm)  # the only sign that the user said yes
        try:
            super().handle(**options)
        finally:
            post_migrate.disconnect(confirm)
        configured = configuration()
        has_store = not configured.url and options["database"] == configured.alias
        if is_confirmed and has_store and not is_in_memory(configured.alias):
            client.call(_delete_all)


async def _delete_all(store: Store) -> None:
    last: str | None = None
    while page := await store.workflows(after=last):
        for listed in page:
            await store.delete(listed.workflow)
            if counter := counter_of_run(listed.workflow):
                await store.delete(counter)
            if listed.workflow.startswith(keys.SCHEDULE):
                await store.delete(memo_id(listed.workflow))
        last = page[-1].workflow
