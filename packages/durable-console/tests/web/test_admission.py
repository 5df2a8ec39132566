"""A mounted console asks the application's function about each request."""

import operator
import re
import threading
from typing import Annotated

import httpx
import pytest
from fastapi import Depends, FastAPI, Header, HTTPException, Request
from fastapi.responses import RedirectResponse
from fastapi.security import HTTPBearer

from durable_conformance.memory import MemoryDurable
from durable_console import console
from durable_core import start, status

ADMIN = {"authorization": "admin"}


def is_admin(request: Request) -> bool:
    return request.headers.get("authorization") == "admin"


def require_login(request: Request) -> None:
    if not is_admin(request):
        raise HTTPException(401, "log in", {"WWW-Authenticate": "Basic"})


@pytest.fixture
async def store():
    store = MemoryDurable()
    await start(store, "order/1", 1)
    return store


def visitor(site):
    app = FastAPI(dependencies=[Depends(require_login)])
    app.mount("/durable", site)
    return httpx.AsyncClient(
        transport=httpx.ASGITransport(app), base_url="http://localhost/durable"
    )


async def delete(store, admit, headers=None):
    async with visitor(console(store, may_write=True, admit=admit)) as browser:
        return await browser.post("/delete", data={"workflow": "order/1"}, headers=headers)


async def test_each_route_refuses_a_visitor_without_a_login(store):
    site = console(store, may_write=True, admit=is_admin)
    routes = site._inner.routes
    assert {"/console.js", "/list"} <= {route.path for route in routes}
    async with visitor(site) as browser:
        for route in routes:
            path = re.sub(r"\{.*\}", "delete", route.path)
            for method in route.methods:
                form = {"workflow": "order/1"}
                answer = await browser.request(method, f"{path}?id=order/1", data=form)
                assert (path, answer.status_code) == (path, 403)
        assert (await browser.get("/list", headers=ADMIN)).status_code == 200
    assert await status(store, "order/1") is not None


async def is_admin_later(request):
    return is_admin(request)


@pytest.mark.parametrize("admit", [is_admin, is_admin_later, lambda one: is_admin_later(one)])
async def test_the_function_may_be_plain_or_async(store, admit):
    assert (await delete(store, admit)).status_code == 403
    assert (await delete(store, admit, ADMIN)).status_code == 303
    assert await status(store, "order/1") is None


@pytest.mark.parametrize(
    ("admit", "logged"),
    [
        (lambda request: None, ""),
        (lambda request: RedirectResponse("/login"), "not a RedirectResponse"),
        (lambda request: "anonymous", "not a str"),
        (lambda request: request.session["role"], "SessionMiddleware"),
        (lambda: True, "TypeError"),
        (lambda request: request.form(), "Receive channel"),
    ],
)
async def test_anything_but_true_is_a_refusal(store, caplog, admit, logged):
    form = {"content-type": "application/x-www-form-urlencoded"}
    assert (await delete(store, admit, ADMIN | form)).status_code == 403
    assert await status(store, "order/1") is not None
    assert logged in caplog.text


async def test_an_http_exception_asks_for_the_login(store):
    answer = await delete(store, require_login)
    assert (answer.status_code, answer.headers["www-authenticate"]) == (401, "Basic")
    assert await status(store, "order/1") is not None


async def test_a_plain_function_runs_in_a_thread_and_can_name_the_user(store, caplog):
    def admit(request):
        request.scope["user"] = "ada"
        return threading.current_thread() is not threading.main_thread()

    assert (await delete(store, admit)).status_code == 303
    assert "ada (127.0.0.1): delete" in caplog.text


async def test_twin_a_mount_without_the_function_admits_as_before(store):
    assert (await delete(store, None)).status_code == 303


@pytest.mark.parametrize("admit", [True, False, Depends(require_login), [is_admin]])
def test_something_else_than_a_function_is_refused(admit):
    with pytest.raises(TypeError, match="admit must be a function"):
        console(MemoryDurable(), admit=admit)


@pytest.mark.parametrize("marker", [Depends(require_login), Header(None)])
def test_a_function_that_expects_a_dependency_is_refused(marker):
    def admit(request, user=marker):
        return user is not None

    with pytest.raises(TypeError, match="does not fill in its parameter 'user'"):
        console(MemoryDurable(), admit=admit)


User = Annotated[str, Depends(require_login)]


@pytest.mark.parametrize("annotation", [User, "User", "Annotated[Unknown, Depends(require_login)]"])
def test_so_is_one_whose_annotation_has_the_dependency(annotation):
    def admit(user: annotation):
        return user is not None

    with pytest.raises(TypeError, match="does not fill in its parameter 'user'"):
        console(MemoryDurable(), admit=admit)


async def has_token(request, scheme=HTTPBearer()):  # noqa: B008
    return (await scheme(request)).credentials == "secret"


@pytest.mark.parametrize("admit", [has_token, operator.attrgetter("state.is_admin")])
async def test_twin_a_function_may_call_a_dependency_or_lack_a_signature(store, admit):
    assert (await delete(store, admit)).status_code in (401, 403)
