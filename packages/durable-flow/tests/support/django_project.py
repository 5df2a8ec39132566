"""A Django project that a test writes into a folder, and its commands."""

import os
import subprocess
import sys
from contextlib import contextmanager
from textwrap import dedent

from durable_conformance.servers._server import wait_until
from orm_worker import django_database

PATIENCE = 60


class Project:
    """Has the app `shop`, and the settings of the guide."""

    def __init__(self, folder, url):
        self.folder, self.url = folder, url
        self.write({"shop/__init__.py": ""})
        self.configure()

    def configure(self, apps=("shop",), options=None, **database):
        database = django_database(self.url) | database
        guide = {"transaction_mode": "IMMEDIATE"} if "sqlite" in self.url else {}
        database["OPTIONS"] = database.get("OPTIONS", {}) | guide | (options or {})
        settings = {
            "SECRET_KEY": "for tests",
            "INSTALLED_APPS": [*apps, "durable_flow.django"],
            "DEFAULT_AUTO_FIELD": "django.db.models.AutoField",
            "DATABASES": {"default": database},
        }
        lines = [f"{name} = {value!r}\n" for name, value in settings.items()]
        self.write({"settings.py": "".join(lines)})

    def write(self, files):
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(dedent(text))

    @property
    def log(self):
        return (self.folder / "log").read_text()

    def spawn(self, *arguments, **environment):
        """Starts Python with these arguments. The project has a `site-packages` of its own."""
        environment |= {
            "DJANGO_SETTINGS_MODULE": "settings",
            "PYTHONPATH": os.pathsep.join([str(self.folder), str(self.folder / "site-packages")]),
        }
        with (self.folder / "log").open("a") as log:
            return subprocess.Popen(
                [sys.executable, *arguments],
                cwd=self.folder,
                env=os.environ | environment,
                stdout=log,
                stderr=log,
            )

    def run(self, *arguments, status=0, **environment):
        with self.spawn(*arguments, **environment) as process:
            try:
                assert process.wait(PATIENCE) == status, self.log
            finally:
                process.kill()

    def manage(self, *arguments, **options):
        self.run("-m", "django", *arguments, **options)

    @contextmanager
    def worker(self, *arguments):
        with self.spawn("-m", "django", "durable_worker", *arguments) as process:
            try:
                wait_until(lambda: " INFO " in self.log or process.poll(), "it runs", PATIENCE)
                assert process.poll() is None
                yield
            finally:
                process.terminate()
                try:
                    process.wait(PATIENCE)
                finally:
                    process.kill()
                    print(self.log)
