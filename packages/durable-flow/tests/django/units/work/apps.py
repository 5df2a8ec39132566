import os

from django.apps import AppConfig

from durable_flow.django import client


class Work(AppConfig):
    name = "work"

    def ready(self):
        if os.environ.get("SCHEDULE_IN_READY"):
            client.schedule("tick", "@yearly")
