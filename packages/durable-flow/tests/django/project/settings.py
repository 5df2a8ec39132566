"""A project for tests. `PROJECT_DATABASE` is the JSON of its database."""

import json
import os

import django

SECRET_KEY = "for tests"
ROOT_URLCONF = "urls"
INSTALLED_APPS = [
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "durable_flow.django",
    "ledger",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
]
DATABASES = {
    "default": json.loads(os.environ["PROJECT_DATABASE"]),
    "other": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
}
if "postgresql" in DATABASES["default"]["ENGINE"]:
    DATABASES["mirror"] = DATABASES["default"] | {"TEST": {"MIRROR": "default"}}
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
if django.VERSION >= (6,):
    TASKS = {"default": {"BACKEND": "durable_flow.django.tasks.DurableBackend", "QUEUES": []}}
