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

from asking import hidden_fields
from durable_conformance.memory import MemoryDurable
from durable_console import console
from durable_flow.runtime import start, status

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
        answer = await browser.post("/delete", data={"workflow": "order/1"}, headers=headers)
        if answer.status_code != 200:
            return answer
        return await browser.post("/delete", data=hidden_fields(answer.text), headers=headers)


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


@pytest.mark.parametrize("options", [{}, {"token": None}, {"hosts": frozenset({"shop.example"})}])
def test_a_console_that_would_admit_every_visitor_is_refused(options):
    with pytest.raises(ValueError, match="neither admit= nor token="):
        console(MemoryDurable(), **options)


async def test_twin_an_application_may_say_that_it_checks_access_itself(store):
    assert (await delete(store, lambda request: True)).status_code == 303


@pytest.mark.parametrize("token", ["", " \n", '""', "' '"])
def test_an_empty_token_is_refused(token):
    with pytest.raises(ValueError, match="token is empty"):
        console(MemoryDurable(), token=token)


@pytest.mark.parametrize(
    "token",
    [
        *("${TOKEN}", "${token:-}", "$TOKEN", "$(TOKEN)", "%TOKEN%", '"${TOKEN}"\n'),
        *("{{ token }}", "${{ secrets.TOKEN }}", "{token}", "<no value>", "None", "null"),
    ],
)
def test_what_an_unset_variable_leaves_is_no_token(token):
    with pytest.raises(ValueError, match="token looks like a placeholder"):
        console(MemoryDurable(), token=token, admit=is_admin)


@pytest.mark.parametrize("token", ["Zk3_-9xQ", "$k3jq81mz", "a${b}c", "%7f(3)%", "none-7f3a91"])
async def test_twin_a_secret_may_have_the_signs_of_a_template(store, token):
    async with visitor(console(store, token=token)) as browser:
        assert (await browser.get("/list")).status_code == 401
        assert (await browser.get("/list", params={"token": token})).status_code == 303
        assert (await browser.get("/list")).status_code == 200


@pytest.mark.parametrize("token", [False, b"secret"])
def test_a_token_is_a_text(token):
    with pytest.raises(TypeError, match="token must be a str"):
        console(MemoryDurable(), token=token)


async def test_two_consoles_on_one_machine_stay_open_in_one_browser(store):
    sites = {f"http://localhost:{port}": console(store, token=f"secret-{port}") for port in (1, 2)}
    mounts = {address: httpx.ASGITransport(site) for address, site in sites.items()}
    async with httpx.AsyncClient(mounts=mounts, trust_env=False) as browser:
        await browser.get("http://localhost:1/?token=secret-1")
        assert (await browser.get("http://localhost:2/list")).status_code == 401
        await browser.get("http://localhost:2/?token=secret-2")
        for address in sites:
            assert (await browser.get(f"{address}/list")).status_code == 200


@pytest.mark.parametrize("may_write", ["false", is_admin])
def test_something_truthy_does_not_allow_changes(may_write):
    with pytest.raises(TypeError, match="may_write must be True or False"):
        console(MemoryDurable(), may_write=may_write, admit=is_admin)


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


def test_an_unknown_name_hides_no_dependency_beside_it():
    def admit(user: "User") -> "OnlyForTypeCheckers":  # noqa: F821
        return user is not None

    with pytest.raises(TypeError, match="does not fill in its parameter 'user'"):
        console(MemoryDurable(), admit=admit)


async def has_token(request, scheme=HTTPBearer()):  # noqa: B008
    return (await scheme(request)).credentials == "secret"


@pytest.mark.parametrize("admit", [has_token, operator.attrgetter("state.is_admin")])
async def test_twin_a_function_may_call_a_dependency_or_lack_a_signature(store, admit):
    assert (await delete(store, admit)).status_code in (401, 403)
