"""Django: a client, jobs and exactly-once steps in the project's database and transactions.

Add "durable_flow.django" to `INSTALLED_APPS`. The app needs the extra `django`.
"""

from durable_flow.django._atomic import atomic
from durable_flow.django._client import DjangoClient, client
from durable_flow.django._jobs import job
from durable_flow.django._settings import store_options, store_url
from durable_flow.django._threads import worker_context

__all__ = [
    "DjangoClient",
    "atomic",
    "client",
    "job",
    "store_options",
    "store_url",
    "worker_context",
]
