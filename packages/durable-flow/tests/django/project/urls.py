from django.urls import include, path

from durable_console.django import console_urls

urlpatterns = [
    path("durable/", include(console_urls(may_write=True))),
    path("read-only/", include(console_urls())),
]
