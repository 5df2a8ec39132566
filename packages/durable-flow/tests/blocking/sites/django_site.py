"""A Django site in one file, which uses the client while it is imported."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.db import connection, connections, transaction
from django.http import JsonResponse
from django.urls import path

from durable_flow.django import client
from orm_worker import django_database

database = django_database(os.environ["DATABASE_URL"])
if "sqlite" in database["ENGINE"]:
    database["OPTIONS"] = {"transaction_mode": "IMMEDIATE"}
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": database},
    DEBUG_PROPAGATE_EXCEPTIONS=True,
    INSTALLED_APPS=["durable_flow.django"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="for tests",
)


def start(request, number):
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1")
    return JsonResponse(client.start(f"order/{number}", number).first, safe=False)


@transaction.atomic
def join(request, number):
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO orders VALUES (%s)", [number])
    client.status("order/0")
    return JsonResponse(client.start(f"order/{number}", number).first, safe=False)


def wait(request, number):
    client.start(f"order/{number}", number)
    ended = client.result(f"order/{number}", wait=timedelta(seconds=90))
    return JsonResponse(ended.value, safe=False)


def use_the_client():
    client.schedule("nightly", "0 3 1 1 *")
    with transaction.atomic():
        client.start("order/0", 0)
    connections.close_all()


urlpatterns = [path(f"{view.__name__}/<int:number>", view) for view in (start, join, wait)]
wsgi = get_wsgi_application()
asgi = get_asgi_application()
if "uvicorn" in sys.modules:  # which may import a site in its event loop
    with ThreadPoolExecutor() as pool:
        pool.submit(use_the_client).result()
else:
    use_the_client()
