"""A FastAPI site with a worker in each process, and with async and plain endpoints."""

import os
from contextlib import asynccontextmanager
from datetime import timedelta

from fastapi import FastAPI
from sqlalchemy import create_engine, text

import durable_flow.runtime
from durable_flow.blocking import BlockingClient

URL = os.environ["DATABASE_URL"]
engine = create_engine(URL)
client = BlockingClient(URL)


async def order(run):
    return 2 * await run.input(int)


@asynccontextmanager
async def lifespan(app):
    async with durable_flow.runtime.serve(URL, order) as app.state.store:
        await durable_flow.runtime.start(app.state.store, "order/0", 0)
        yield


asgi = FastAPI(lifespan=lifespan)


@asgi.get("/start/{number}")
async def start(number: int):
    return (await durable_flow.runtime.start(asgi.state.store, f"order/{number}", number)).first


@asgi.get("/join/{number}")
def join(number: int):
    with engine.begin() as connection:
        connection.execute(text("INSERT INTO orders VALUES (:number)"), {"number": number})
        return client.joined(connection).start(f"order/{number}", number).first


@asgi.get("/wait/{number}")
def wait(number: int):
    client.start(f"order/{number}", number)
    return client.result(f"order/{number}", wait=timedelta(seconds=90)).value
