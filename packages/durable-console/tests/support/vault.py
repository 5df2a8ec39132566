"""An application that encrypts its store, as `--app` finds it."""

import os
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Literal

from cryptography.fernet import Fernet

import durable_core
from durable_core import GiveUp, JsonCodec, Retry
from durable_flow.runtime import Run, Worker, cancel, start, tell

SECRET = "account-7f3a91"
KEY = Fernet.generate_key()


class Encrypting:
    def __init__(self, key=KEY):
        self.fernet = Fernet(key)

    def encode(self, value):
        return self.fernet.encrypt(JsonCodec().encode(value).encode()).decode()

    def decode(self, encoded):
        return JsonCodec().decode(self.fernet.decrypt(encoded).decode())


class Binary(Encrypting):
    def encode(self, value):
        return super().encode(value).encode()


class Envelope(Encrypting):
    """The default codec reads its output without an error."""

    def encode(self, value):
        return JsonCodec().encode({"ciphertext": super().encode(value)})

    def decode(self, encoded):
        return super().decode(JsonCodec().decode(encoded)["ciphertext"])


codec = Encrypting()
wrong_key = Encrypting(Fernet.generate_key())


def store():
    return durable_core.open(os.environ["VAULT_URL"], codec=codec)


@asynccontextmanager
async def lifespan():
    async with store() as opened:
        yield opened


async def transfer(account: str) -> None:
    tell(f"paying {account}")
    raise LookupError(f"no such account: {account}")


async def echo(account: str) -> str:
    return account


async def mistyped(account: str) -> int:
    return account


async def payout(run: Run) -> None:
    await run.step("transfer", transfer, await run.input(str))


async def patient(run: Run) -> None:
    await run.step(
        "transfer",
        transfer,
        await run.input(str),
        retry=Retry(first=timedelta(hours=1), most=timedelta(hours=1)),
    )


async def parent(run: Run) -> None:
    await run.child("pay", "payout/child", await run.input(str), returns=object)


async def refusal(run: Run) -> None:
    raise GiveUp(await run.input(str))


async def mistake(run: Run) -> None:
    await run.step("look up", mistyped, await run.input(str))


async def choice(run: Run) -> str:
    account = await run.step("look up", echo, await run.input(str))
    return await run.awaiting("account", Literal[account, "none"])


BODIES = {body.__name__: body for body in (payout, patient, parent, refusal, mistake, choice)}


async def work(opened, observer=None):
    await Worker(opened, give_up_on=[LookupError], observer=observer).settle(BODIES)


async def fill(opened, observer=None):
    """Lets the secret take every path into the store."""
    for workflow in (*(f"{name}/1" for name in BODIES), "choice/cancelled"):
        await start(opened, workflow, SECRET)
    await work(opened, observer)
    await cancel(opened, "choice/cancelled", f"{SECRET} is closed")
    await work(opened, observer)
