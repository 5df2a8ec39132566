"""A Django project with its admin and the console. Prints its URL, and serves until it is killed.

The argument is the path of its database. The operator is "ada", with the password "ada".
"""

import sys
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIServer, make_server

from django.conf import settings
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.urls import include, path

urlpatterns = []


class ThreadedServer(ThreadingMixIn, WSGIServer):
    """A browser opens connections on which it sends nothing."""


def main(database):
    apps = ("admin", "auth", "contenttypes", "sessions")
    settings.configure(
        SECRET_KEY="for tests",
        ALLOWED_HOSTS=["127.0.0.1"],
        ROOT_URLCONF=__name__,
        STATIC_URL="static/",
        INSTALLED_APPS=[*(f"django.contrib.{app}" for app in apps), "durable_flow.django"],
        MIDDLEWARE=[
            "django.contrib.sessions.middleware.SessionMiddleware",
            "django.middleware.csrf.CsrfViewMiddleware",
            "django.contrib.auth.middleware.AuthenticationMiddleware",
        ],
        TEMPLATES=[
            {"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}
        ],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": database}},
        PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    )
    application = get_wsgi_application()

    from django.contrib import admin
    from django.contrib.auth.models import User

    from durable_console.django import console_urls
    from durable_flow.django import client

    urlpatterns.append(path("admin/", admin.site.urls))
    urlpatterns.append(path("durable/", include(console_urls(name="the shop", may_write=True))))
    call_command("migrate", verbosity=0)
    User.objects.create_superuser("ada", password="ada")
    client.start("order/1", None)
    with make_server("127.0.0.1", 0, application, ThreadedServer) as server:
        print(f"http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main(sys.argv[1])
