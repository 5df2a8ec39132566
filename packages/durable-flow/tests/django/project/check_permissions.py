"""The console behind permissions."""

import pytest
from console_forms import delete_book
from django.contrib.auth.models import Permission
from django.test import Client
from django.urls import include, path

from durable_console.django import console_urls
from durable_core.errors import Misconfigured
from durable_flow.django import client

pytestmark = [pytest.mark.django_db(transaction=True), pytest.mark.urls(__name__)]

guarded = console_urls(
    permission="auth.view_group", may_write=True, write_permission="auth.change_group"
)


def is_operator(request):
    return request.headers["x-role"] == "operator"


async def is_operator_later(request):
    return is_operator(request)


urlpatterns = [
    path("durable/", include(guarded)),
    path("default/", include(console_urls(may_write=True))),
    path("writers/", include(console_urls(may_write=True, write_permission="auth.change_group"))),
    path("plain/", include(console_urls(admit=is_operator))),
    path("async/", include(console_urls(admit=is_operator_later))),
    path("truthy/", include(console_urls(admit=lambda request: request.user))),
    path("both/", include(console_urls(admit=is_operator, permission="auth.view_group"))),
]


def test_by_default_only_a_superuser_is_admitted(django_user_model, admin_client):
    client.start("book/1", "a secret")
    user = django_user_model.objects.create_user("ada", is_staff=True)
    user.user_permissions.set(Permission.objects.filter(codename="view_group"))
    staff = Client()
    staff.force_login(user)
    refused = staff.get("/default/workflow", {"id": "book/1"})
    assert refused.status_code == 403
    assert "give console_urls() a permission=" in refused.text
    assert delete_book(staff, "default").status_code == 403
    assert "a secret" in admin_client.get("/default/workflow", {"id": "book/1"}).text


def test_a_write_permission_alone_admits_only_those_who_have_it(django_user_model):
    user = django_user_model.objects.create_user("ada", is_staff=True)
    staff = Client()
    staff.force_login(user)
    refused = staff.get("/writers/list")
    assert refused.status_code == 403
    assert "'auth.change_group'" in refused.text
    user.user_permissions.set(Permission.objects.filter(codename="change_group"))
    assert staff.get("/writers/list").status_code == 200


def test_staff_need_the_permissions(django_user_model):
    client.start("book/1", "a")
    user = django_user_model.objects.create_user("ada", is_staff=True)
    browser = Client()
    browser.force_login(user)

    def read_and_delete():
        listed = browser.get("/durable/list")
        deleted = delete_book(browser, "durable")
        return listed.status_code, deleted.status_code

    def grant(*codenames):
        user.user_permissions.set(Permission.objects.filter(codename__in=codenames))

    assert read_and_delete() == (403, 403)
    grant("change_group")
    assert read_and_delete() == (403, 403)
    grant("view_group")
    assert read_and_delete() == (200, 403)
    assert client.status("book/1") is not None
    grant("view_group", "change_group")
    assert read_and_delete() == (200, 303)
    assert client.status("book/1") is None
    grant("view_group")
    assert read_and_delete() == (200, 403)


@pytest.mark.parametrize("mount", ["plain", "async"])
def test_a_function_decides_in_place_of_the_check_for_staff(django_user_model, caplog, mount):
    def status_for(browser, **headers):
        return browser.get(f"/{mount}/list", headers=headers).status_code

    visitor, staff = Client(), Client()
    staff.force_login(django_user_model.objects.create_user("ada", is_staff=True))
    assert status_for(visitor, x_role="operator") == 200
    assert status_for(visitor, x_role="customer") == 302
    assert status_for(staff, x_role="customer") == 403
    assert status_for(staff) == 403
    assert "admit has raised an exception" in caplog.text


@pytest.mark.parametrize("mount", ["truthy", "both"])
def test_a_truthy_answer_or_a_missing_permission_refuses(django_user_model, mount):
    staff = Client()
    staff.force_login(django_user_model.objects.create_user("ada", is_staff=True))
    assert staff.get(f"/{mount}/list", headers={"x-role": "operator"}).status_code == 403


@pytest.mark.parametrize(
    "options", [{"permission": ""}, {"permission": "view"}, {"write_permission": "auth.add_group"}]
)
def test_a_wrong_permission_is_refused(options):
    with pytest.raises(Misconfigured):
        console_urls(**options)
