"""A JSON API without authentication, and the console for superusers."""

from django.contrib import admin
from django.db import transaction
from django.http import HttpRequest, JsonResponse
from django.shortcuts import get_object_or_404
from django.urls import include, path
from django.views.decorators.http import require_POST

from durable_console.django import console_urls
from durable_flow import NotAsked
from durable_flow.django import client
from examples.django_shop.models import Account, Invoice
from examples.django_shop.workflows import subscription


@require_POST
@transaction.atomic
def signup(request: HttpRequest) -> JsonResponse:
    """The account and its workflow are one commit.

    Only for a button: a late repeat would subscribe a customer who has left.
    """
    account, _ = Account.objects.get_or_create(email=request.POST["email"])
    # `start` would ignore a subscriber who returns. After a cancel, this message begins a new run,
    # which waits for the cleanup of the last one.
    client.send(subscription, account.pk, "signup", start=account.pk)
    return JsonResponse({"id": account.pk})


def show_account(request: HttpRequest, pk: int) -> JsonResponse:
    account = get_object_or_404(Account, pk=pk)
    invoices = Invoice.objects.filter(account=account).order_by("pk").values("id", "is_paid")
    return JsonResponse({"is_active": account.is_active, "invoices": list(invoices)})


@require_POST
def paid(request: HttpRequest, pk: int) -> JsonResponse:
    """The payment provider's webhook. It may come early, and more than once."""
    account = get_object_or_404(Invoice, pk=pk).account
    try:
        client.signal(subscription, account.pk, f"paid {pk}", True, once=f"invoice {pk}")
    except NotAsked:
        return JsonResponse({"error": "the subscription has ended"}, status=409)
    return JsonResponse({})


@require_POST
def cancel(request: HttpRequest, pk: int) -> JsonResponse:
    """Only for a button: a late repeat would end the customer's next subscription."""
    try:
        client.cancel(subscription, pk, "the customer cancelled")
    except NotAsked:
        return JsonResponse({"error": "there is no such subscription"}, status=404)
    return JsonResponse({})


urlpatterns = [
    path("accounts", signup),
    path("accounts/<int:pk>", show_account),
    path("accounts/<int:pk>/cancel", cancel),
    path("invoices/<int:pk>/paid", paid),
    path("admin/", admin.site.urls),
    path("durable/", include(console_urls(may_write=True))),
]
