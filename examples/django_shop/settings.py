"""Settings for a local demo. `DATABASE_URL` may name a Postgres database."""

import os
from urllib.parse import unquote, urlsplit

SECRET_KEY = "for a local demo only"
DEBUG = True
ROOT_URLCONF = "examples.django_shop.urls"
STATIC_URL = "static/"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = [
    "django.contrib.admin",
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.messages",
    "django.contrib.sessions",
    "django.contrib.staticfiles",
    "durable_flow.django",
    "examples.django_shop",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
]
TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "APP_DIRS": True,
        "OPTIONS": {
            "context_processors": [
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
                "django.template.context_processors.request",
            ]
        },
    }
]

url = urlsplit(os.environ.get("DATABASE_URL", "sqlite:///django_shop.db"))
database: dict[str, object] = {"NAME": unquote(url.path.removeprefix("/"))}
if url.scheme == "sqlite":
    database["ENGINE"] = "django.db.backends.sqlite3"
    database["OPTIONS"] = {"transaction_mode": "IMMEDIATE"}
else:
    database["ENGINE"] = "django.db.backends.postgresql"
    database["USER"] = unquote(url.username or "")
    database["PASSWORD"] = unquote(url.password or "")
    database["HOST"] = url.hostname or ""
    database["PORT"] = url.port or ""
DATABASES = {"default": database}
