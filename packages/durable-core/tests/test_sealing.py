"""With an encrypting codec, no message of an error is stored or logged in the clear, and whoever
has the codec reads it.
"""

import base64
import logging
import pickle
from datetime import timedelta
from typing import Literal

import pytest
from cryptography.fernet import Fernet

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, GiveUp, JsonCodec, NotAsked, Retry, StepFailed
from durable_core.history.sealing import CODEC_NOTE, Sealer, is_sealed, label_of
from durable_flow.runtime import Run, Worker, answer, result, start, status
from durable_flow.runtime.events import GaveUp

SECRET = "account-7f3a91"


class Encrypting:
    def __init__(self):
        self.fernet = Fernet(Fernet.generate_key())

    def encode(self, value):
        return self.fernet.encrypt(JsonCodec().encode(value).encode()).decode()

    def decode(self, encoded):
        return JsonCodec().decode(self.fernet.decrypt(encoded).decode())


class Envelope(Encrypting):
    """Its output is JSON."""

    def encode(self, value):
        return JsonCodec().encode({"ciphertext": super().encode(value)})

    def decode(self, encoded):
        return super().decode(JsonCodec().decode(encoded)["ciphertext"])


class Pickling:
    encode = staticmethod(pickle.dumps)
    decode = staticmethod(pickle.loads)


class Spied(MemoryDurable):
    """Keeps all that the store is given beside the records, and reveals nothing itself, as any
    store may.
    """

    result = MemoryDurable.result.__wrapped__
    workflows = MemoryDurable.workflows.__wrapped__
    failure = MemoryDurable.failure.__wrapped__

    def __init__(self, codec):
        super().__init__(codec=codec)
        self.given = []

    async def fail(self, turn, reason, again_in, **rest):
        self.given.append((reason, rest))
        await super().fail(turn, reason, again_in, **rest)

    async def pause(self, turn, due, **rest):
        self.given.append((rest["reason"], rest))
        await super().pause(turn, due, **rest)


async def transfer(account: str) -> None:
    raise LookupError(f"no such account: {account}")


async def payout(run: Run) -> None:
    await run.step("transfer", transfer, await run.input(str))


async def patient_payout(run: Run) -> None:
    await run.step(
        "transfer", transfer, await run.input(str), retry=Retry(first=timedelta(minutes=1))
    )


async def refusal(run: Run) -> None:
    raise GiveUp(await run.input(str))


@pytest.mark.parametrize(
    ("body", "label"),
    [
        (payout, "LookupError: "),
        (patient_payout, "step 'transfer': LookupError: "),
        (refusal, "GiveUp: "),
    ],
)
async def test_only_the_type_of_an_error_is_stored_logged_and_observed(body, label, caplog):
    """RUN-SEAL"""
    caplog.set_level(logging.DEBUG)
    store, events = Spied(Encrypting()), []
    await start(store, "payout/1", SECRET)
    await Worker(store, observer=events.append).settle(body)
    [(reason, rest)] = store.given
    assert label_of(reason) == label
    assert is_sealed(rest["trace"])
    assert SECRET not in repr((store.given, events, caplog.text))
    assert label.split(": ")[-2] in caplog.text
    assert (await status(store, "payout/1")).reason.endswith(SECRET)
    assert "Traceback" in Sealer.of(store).reveal(await store.failure("payout/1")).trace


async def test_the_traceback_is_sealed_behind_a_wrapper_with_its_own_roundtrip():
    """RUN-SEAL: such a wrapper declares no `coding`, and is asked through `roundtrip`."""

    class Wrapper:
        def __init__(self, inner):
            self._inner = inner

        def __getattr__(self, name):
            return getattr(self._inner, name)

    class CheckpointerWrapper(Wrapper):
        def roundtrip(self, value):
            return self._inner.roundtrip(value)

    store = Spied(Encrypting())
    wrapped = Wrapper(store)
    wrapped.checkpointer = CheckpointerWrapper(store.checkpointer)
    await start(wrapped, "payout/1", SECRET)
    await Worker(wrapped).settle(payout)
    [(_, rest)] = store.given
    assert is_sealed(rest["trace"])
    assert SECRET not in repr(store.given)


async def test_result_and_parents_get_the_whole_reason():
    """RUN-SEAL: also a parent that is revived, and lets its child fail again."""

    async def parent(run: Run) -> None:
        try:
            await run.child("pay", "payout/1", SECRET, returns=object)
        except StepFailed as failed:
            messages.append(failed.message)
            raise

    store, messages, events = Spied(Encrypting()), [], []
    worker = Worker(store, give_up_on=[LookupError], observer=events.append)
    await start(store, "parent/1")
    await worker.settle({"parent": parent, "payout": payout})
    await store.scheduler.make_due("parent/1", revive=True)
    await worker.settle({"parent": parent, "payout": payout})
    await store.scheduler.make_due("parent/1")
    reason = f"LookupError: no such account: {SECRET}"
    assert set(messages) == {reason}
    assert await result(store, "payout/1") == Failed(reason)
    assert GaveUp("payout/1", "LookupError", 1) in events


async def test_the_choices_of_a_wait_are_sealed_and_still_checked():
    """RUN-SEAL"""

    async def choose(run: Run) -> str:
        return await run.awaiting("account", Literal[await run.input(str), "none"])

    store = Spied(Encrypting())
    await start(store, "choose/1", SECRET)
    await Worker(store).settle(choose)
    assert SECRET not in repr(store.given)
    with pytest.raises(NotAsked, match=SECRET):
        await answer(store, "choose/1", "account", "another")
    await answer(store, "choose/1", "account", SECRET)
    await Worker(store).settle(choose)
    assert await result(store, "choose/1") == Finished(SECRET)


@pytest.mark.parametrize("is_declared", [False, True])
async def test_a_codec_that_hides_nothing_leaves_reasons_and_the_log_alone(is_declared, caplog):
    codec = Encrypting() if is_declared else Pickling()
    if is_declared:
        codec.hides_values = False
    store = Spied(codec)
    await start(store, "payout/1", SECRET)
    await Worker(store).settle(payout)
    assert store.given[0][0] == f"LookupError: no such account: {SECRET}"
    assert SECRET in caplog.text


def test_plain_reasons_and_those_of_another_key_stay_as_they_are():
    sealer = Sealer.of(MemoryDurable(codec=Encrypting()))
    foreign = Sealer.of(MemoryDurable(codec=Encrypting())).seal(SECRET, "KeyError: ")
    for reason in ("KeyError: 'x'", "", "KeyError: <encoded:t:x>", foreign):
        assert sealer.reveal(Failed(reason)) == Failed(reason)


def test_a_text_is_dropped_while_the_codec_fails():
    codec = Encrypting()
    codec.fernet = None
    assert (
        Sealer.of(MemoryDurable(codec=codec)).seal(SECRET, "KeyError: ")
        == "KeyError: <dropped:AttributeError-in-the-codec>"
    )


@pytest.mark.parametrize(
    ("codec", "has_input", "is_noted"),
    [
        (Encrypting, False, True),
        (Encrypting, True, False),
        (Envelope, True, True),
        (JsonCodec, False, False),
    ],
)
async def test_the_codec_is_noted_where_nothing_else_shows_it(codec, has_input, is_noted):
    """RUN-CODEC-NOTE"""

    async def ask(run: Run) -> bool:
        return await run.awaiting("approved", bool)

    store = MemoryDurable(codec=codec())
    await (start(store, "ask/1") if has_input else store.scheduler.make_due("ask/1"))
    await Worker(store).settle(ask)
    assert (CODEC_NOTE in await store.checkpointer.load("ask/1")) is is_noted
    await store.arrive("ask/1", "approved", True)
    await Worker(store).settle(ask)
    assert await result(store, "ask/1") == Finished(True)


async def test_an_observer_that_raises_does_not_bring_the_error_of_a_step_into_the_log(caplog):
    def broken(event):
        raise RuntimeError("the exporter is down")

    store = MemoryDurable(codec=Encrypting())
    await start(store, "payout/1", SECRET)
    await Worker(store, observer=broken).settle(payout)
    assert "the exporter is down" in caplog.text
    assert SECRET not in caplog.text


def test_the_encoding_of_a_record_is_not_revealed_as_a_reason():
    codec = Encrypting()
    text = f"<encoded:t:{base64.urlsafe_b64encode(codec.encode(SECRET).encode()).decode()}>"
    assert is_sealed(text)
    assert Sealer.of(MemoryDurable(codec=codec)).reveal_text(text) == text
