"""The web service, with a worker in the same process.

A real one would also authenticate the customer, and check the signature of each webhook.
"""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Annotated, Literal

from fastapi import Depends, FastAPI, Query, Request
from fastapi.responses import JSONResponse
from pydantic import Field

from durable_flow import OnceReused, Store, serve
from examples.subscriptions.billing import (
    URL,
    Payment,
    Status,
    Subscription,
    charge,
    mail,
    subscription,
)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncGenerator[None]:
    async with serve(URL, subscription, charge.workflow, mail.workflow) as app.state.store:
        yield


def opened(request: Request) -> Store:
    store: Store = request.app.state.store
    return store


Opened = Annotated[Store, Depends(opened)]
app = FastAPI(lifespan=lifespan)


@app.post("/customers/{customer}/{action}")
async def click(
    customer: int,
    action: Literal["subscribe", "cancel"],
    click_id: Annotated[str, Query(min_length=1, max_length=100)],
    store: Opened,
) -> Status:
    # The page makes up the id, so a repeated "subscribe" cannot undo a newer "cancel".
    return await subscription.ask(store, customer, action, once=f"click-{click_id}")


@app.get("/customers/{customer}")
async def show(customer: int, store: Opened) -> Subscription:
    return await subscription.state(store, customer)


@dataclass
class Webhook:
    id: Annotated[str, Field(min_length=1, max_length=100)]
    type: Literal["paid", "failed"]
    customer: int
    invoice: int


@app.post("/webhooks", status_code=204)
async def webhook(event: Webhook, store: Opened) -> None:
    # `send` does not wait for a worker. If it raises, the provider sends the event again.
    payment = Payment(event.invoice, is_paid=event.type == "paid")
    await subscription.send(store, event.customer, payment, once=f"event-{event.id}")


@app.exception_handler(TimeoutError)
async def not_yet(_: Request, __: Exception) -> JSONResponse:
    return JSONResponse({"detail": "not handled yet: repeat the request"}, status_code=504)


@app.exception_handler(OnceReused)
async def reused(_: Request, __: Exception) -> JSONResponse:
    return JSONResponse({"detail": "another action has had this click_id"}, status_code=409)
