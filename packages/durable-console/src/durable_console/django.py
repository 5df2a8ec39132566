"""The web console in a Django project, behind the staff login. It works under WSGI and ASGI."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from urllib.parse import urlencode

from asgiref.sync import async_to_sync
from django.conf import settings
from django.core.exceptions import PermissionDenied
from django.db import connections, transaction
from django.http import (
    Http404,
    HttpRequest,
    HttpResponse,
    HttpResponseForbidden,
    HttpResponseRedirect,
)
from django.urls import NoReverseMatch, URLPattern, re_path, reverse
from django.utils.encoding import escape_uri_path
from django.views.decorators.csrf import csrf_exempt
from starlette.types import ASGIApp, Message, Scope

from durable_console._web import console
from durable_console._web.admission import (
    admit_everyone,
    check_admit,
    check_may_write,
    is_yes,
    log_failure,
)
from durable_core import Store
from durable_core.errors import Misconfigured
from durable_flow.django import client

__all__ = ["console_urls"]

_ONLY_SUPERUSERS = (
    "The console admits only superusers. To admit staff, give console_urls() a permission= such as "
    "'shop.view_order', or a function as admit=."
)


def console_urls(
    *,
    name: str = "durable",
    may_write: bool = False,
    permission: str | None = None,
    write_permission: str | None = None,
    admit: Callable[[HttpRequest], bool | Awaitable[bool]] | None = None,
) -> list[URLPattern]:
    """Returns the URL patterns of the web console, by default for superusers only.

    The console shows the inputs and results of all workflows. So, as in Django's admin, staff see
    nothing without a permission.

    Args:
        name: The store's display name.
        may_write: Whether those who are admitted may answer, retry, fork, cancel and delete
            workflows. The audit log names the user.
        permission: Admits the active staff users who have it, as "app_label.codename".
        write_permission: What a user also needs for `may_write`. Without it they can only read. If
            you give neither `permission` nor `admit`, it also admits the staff users who have it.
        admit: A function that gets each request, and returns `True` to let it in. **It replaces the
            check for a superuser or staff user,** but not the permissions. Any other result, or an
            exception, refuses the request. An anonymous visitor is then sent to `LOGIN_URL`.

    Returns:
        URL patterns for `include`.

    Raises:
        Misconfigured: A permission is not of the form "app_label.codename", or `write_permission`
            is given without `may_write`.
        TypeError: `admit` is not a function, or `may_write` is not a `bool`.

    Example:
        ```python
        urlpatterns = [path("durable/", include(console_urls(may_write=True)))]
        ```
    """
    check_admit(admit)
    check_may_write(may_write)
    _check_permission(permission)
    _check_permission(write_permission)
    if write_permission is not None and not may_write:
        raise Misconfigured("console_urls() got write_permission: also pass may_write=True")
    built: dict[bool, tuple[Store, ASGIApp]] = {}

    def application(store: Store, writes: bool) -> ASGIApp:
        # Rebuild the console if the store object has changed, as it does after a process fork.
        if writes not in built or built[writes][0] is not store:
            # Django has checked the host against ALLOWED_HOSTS, and `view` has checked the user.
            site = console(
                store, name=name, may_write=writes, hosts=frozenset(), admit=admit_everyone
            )
            built[writes] = store, site
        return built[writes][1]

    @csrf_exempt  # the console refuses forms from other sites itself
    def view(request: HttpRequest, page: str) -> HttpResponse:
        if admit is None:
            refusal = _check_staff(request, permission or write_permission)
        else:
            refusal = _check_visitor(request, admit, permission)
        if refusal is not None:
            return refusal
        user = getattr(request, "user", None)  # with `admit`, a project may have no users
        writes = may_write and _has_permission(user, write_permission)
        scope = _scope_of(request, page)
        body = request.body
        return client.call(lambda store: _respond(application(store, writes), scope, body))

    for alias in connections:  # on SQLite, the request's transaction would lock the store out
        transaction.non_atomic_requests(using=alias)(view)
    return [re_path(r"^(?P<page>[^/]*)\Z", view, name="durable-console")]


def _check_staff(request: HttpRequest, permission: str | None) -> HttpResponse | None:
    """Returns the refusal of anyone but staff with the permission, or without one a superuser."""
    if not _is_staff(request):
        return _refuse(request, _login_url())
    if permission is None:
        is_admitted = bool(getattr(request.user, "is_superuser", False))
        why = _ONLY_SUPERUSERS
    else:
        is_admitted = _has_permission(request.user, permission)
        why = f"The console admits only staff with the permission {permission!r}."
    # Django's own page for `PermissionDenied` would not show the reason.
    return None if is_admitted else HttpResponseForbidden(why, content_type="text/plain")


def _check_visitor(
    request: HttpRequest, admit: Callable[[HttpRequest], object], permission: str | None
) -> HttpResponse | None:
    """Returns the refusal of a visitor whom `admit` rejects, or who lacks the permission."""
    if _ask(admit, request) and _has_permission(getattr(request, "user", None), permission):
        return None
    return _refuse(request, str(settings.LOGIN_URL))


def _is_staff(request: HttpRequest) -> bool:
    user = request.user
    return bool(user.is_authenticated and user.is_active and getattr(user, "is_staff", False))


def _ask(admit: Callable[[HttpRequest], object], request: HttpRequest) -> bool:
    async def awaited(answer: Awaitable[object]) -> object:
        return await answer

    try:
        answer = admit(request)
        return is_yes(async_to_sync(awaited)(answer) if inspect.isawaitable(answer) else answer)
    except PermissionDenied, Http404:
        raise
    except Exception:
        log_failure()
        raise PermissionDenied from None


def _refuse(request: HttpRequest, login_url: str) -> HttpResponse:
    """Leads an anonymous visitor to the login page. Raises: `PermissionDenied` for others."""
    if not hasattr(request, "user") or request.user.is_authenticated:
        raise PermissionDenied
    # Imported here, because this module can be imported only after Django has loaded its apps.
    from django.contrib.auth.views import redirect_to_login

    return redirect_to_login(_address_after_login(request), login_url)


def _address_after_login(request: HttpRequest) -> str:
    """Returns where the login redirects to.

    A POST loses its form on the way. The form's address then says so, and links back to its page.
    """
    if request.method != "POST":
        return request.get_full_path()
    path, mark, query = request.headers.get("referer", "").partition("?")
    back = path.rpartition("/")[2] + mark + query
    return f"{escape_uri_path(request.path)}?{urlencode({'back': back})}"


def _check_permission(permission: object) -> None:
    is_valid = isinstance(permission, str) and all(permission.partition("."))
    if permission is not None and not is_valid:
        raise Misconfigured(
            f"console_urls() takes a permission as 'app_label.codename', and not {permission!r}"
        )


def _has_permission(user: object, permission: str | None) -> bool:
    if permission is None:
        return True
    has_perm = getattr(user, "has_perm", None)  # a custom user model may have no permissions
    return has_perm is not None and bool(has_perm(permission))


def _login_url() -> str:
    try:
        return reverse("admin:login")
    except NoReverseMatch:
        return str(settings.LOGIN_URL)


def _scope_of(request: HttpRequest, page: str) -> Scope:
    headers = {name.lower(): value for name, value in request.headers.items()}
    headers["host"] = request.get_host()
    return {
        "type": "http",
        "http_version": "1.1",
        "method": request.method,
        "scheme": request.scheme,
        "root_path": request.path.removesuffix(page).removesuffix("/"),
        "path": request.path,
        "query_string": request.META.get("QUERY_STRING", "").encode("latin-1", "replace"),
        "headers": [
            (name.encode("latin-1"), value.encode("latin-1")) for name, value in headers.items()
        ],
        "client": (request.META.get("REMOTE_ADDR", ""), 0),
        "user": (request.user.get_username() or None) if hasattr(request, "user") else None,
    }


async def _respond(application: ASGIApp, scope: Scope, body: bytes) -> HttpResponse:
    """Calls the ASGI application, and collects its response."""
    response = HttpResponse()
    del response["Content-Type"]
    incoming: asyncio.Queue[Message] = asyncio.Queue()
    incoming.put_nowait({"type": "http.request", "body": body})

    async def send(message: Message) -> None:
        if message["type"] == "http.response.start":
            response.status_code = message["status"]
            for name, value in message["headers"]:
                response[name.decode("latin-1")] = value.decode("latin-1")
        else:
            response.write(message.get("body", b""))

    await application(scope, incoming.get, send)
    # Django's test client follows a redirect only if it is an `HttpResponseRedirect`.
    if location := response.get("Location"):
        return HttpResponseRedirect(location, status=response.status_code, headers=response.headers)
    return response
