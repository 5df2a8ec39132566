"""Wraps a fake, so that the running attempt of a step sees each call of it."""

import inspect
from collections.abc import Awaitable, Callable, Generator
from contextlib import suppress
from contextvars import ContextVar
from functools import partial, update_wrapper
from types import BuiltinMethodType, FunctionType, MethodType
from typing import cast

import durable_core.simulation as core
from durable_core.frozen import contextmanager
from durable_core.parsing import signature_of
from durable_flow.testing._simulation import shapes
from durable_flow.testing._simulation.faults import NO_FAULT, Fault
from durable_flow.testing._simulation.frames import calling_line
from durable_flow.testing._simulation.inside import Attempt, current_attempt
from durable_flow.testing._simulation.lazy import failing_after_start
from durable_flow.testing._simulation.proxies import Target, bare, proxy_for
from durable_flow.testing._simulation.services import Call, Service, Use
from durable_flow.testing._simulation.trial import Refused, Trial
from durable_flow.testing._simulation.workers import Workers

_OF_RESPONSES = "json", "raise_for_status"  # methods of a response, which make no request

_is_in_fake: ContextVar[bool] = ContextVar("is_in_fake", default=False)


def wrap_fake(trial: Trial, workers: Workers, fake: object, raises: object) -> object:
    """Implements `Simulation.service`."""
    if not (isinstance(raises, type) and issubclass(raises, Exception)):
        raise Refused(
            "raises= of sim.service() takes the one class that the real client raises when no "
            f"reply comes, such as httpx.ReadTimeout, and not {raises!r}"
        )
    if fake is None or type(fake) in (str, list, tuple, set):
        raise Refused(f"sim.service() takes one object, mock or function, and not {fake!r}")
    fake = bare(fake)  # an earlier run may have left its wrapper in the application
    name = shapes.name_of_fake(fake)
    line = calling_line()
    service = Service(f"{name or 'the fake'} of {line.where if line else 'the scenario'}", raises)
    trial.services.append(service)
    wrapper = _Wrapper(service, workers)
    if type(fake) is dict:
        clients = cast("dict[object, object]", fake)  # the keys and values may be of any type
        return {key: wrapper.wrap_part("", one, str(key)) for key, one in clients.items()}
    # Keep a bound method bound. Set on a class, as by `setattr(Gateway, "charge", ...)`, its
    # wrapper must not receive a second `self`.
    if type(fake) is MethodType:
        return MethodType(wrapper.wrap_callable(fake.__func__, name), fake.__self__)
    if type(fake) is BuiltinMethodType:
        return staticmethod(wrapper.wrap_callable(fake, name))
    return wrapper.wrap(fake, name)


class _Wrapper:
    """Wraps the attributes and results of one fake, when the application first uses them."""

    def __init__(self, service: Service, workers: Workers) -> None:
        self._service = service
        self._workers = workers
        # One proxy for each wrapped object, by its `id`, because the engine recognizes a mock by
        # identity. The proxy keeps the object alive.
        self._proxies: dict[int, object] = {}

    def wrap(self, part: object, name: str) -> object:
        """Wraps a part of the fake. A function stays one, as the engine and respx inspect it."""
        if type(part) is partial:
            whole = cast("partial[object]", part)  # the result type does not matter here
            return partial(self.wrap_callable(whole.func, name), *whole.args, **whole.keywords)
        if id(part) not in self._proxies:
            call = self.wrap_callable(part, name) if callable(part) else None
            if call and shapes.is_function(part):
                return call
            self._proxies[id(part)] = proxy_for(Target(part, partial(self.wrap_part, name), call))
        return self._proxies[id(part)]

    def wrap_part(self, owner: str, part: object, attribute: str) -> object:
        """Wraps an attribute, an item or what `with` yields, unless that is data."""
        may_be_reply = not owner or owner.endswith("()")
        if may_be_reply and attribute in _OF_RESPONSES:
            return part
        if id(part) in self._proxies or shapes.is_client(bare(part)):
            return self.wrap(part, ".".join(filter(None, (owner, attribute))))
        return part

    def _wrap_result(self, result: object, effect: partial[object], called: str) -> object:
        """Wraps a result if it is a mock or a session. A plain reply is returned as it is."""
        if id(result) in self._proxies or shapes.is_mock(result) or shapes.is_session(result):
            return self.wrap(result, f"{called}()" if called else "")
        if not _is_in_fake.get() and shapes.takes_requests(result):
            self._service.bare_clients.add(type(result).__name__)
        has_arguments = bool(effect.args or effect.keywords)
        is_factory = not has_arguments and result is bare(result) and shapes.is_bare_client(result)
        self._service.use |= Use.AS_FACTORY if is_factory else Use.FOR_REPLY
        return result

    def wrap_callable(self, function: Callable[..., object], name: str) -> Callable[..., object]:
        def construct(*args: object, **kwargs: object) -> object:
            return self.wrap(function(*args, **kwargs), name)

        def call(*args: object, **kwargs: object) -> object:
            return self._call(partial(function, *args, **kwargs), name, is_async=False)

        async def call_async(*args: object, **kwargs: object) -> object:
            reply = self._call(partial(function, *args, **kwargs), name, is_async=True)
            # `is_async` has found that the function returns a coroutine.
            return await cast("Awaitable[object]", reply)

        if shapes.is_async(function):
            wrapper: Callable[..., object] = call_async
        else:
            wrapper = construct if shapes.is_class(function) else call
        # A mock or a built-in function lacks some of these attributes.
        with suppress(TypeError, ValueError, AttributeError):
            update_wrapper(wrapper, function, updated=())
            vars(wrapper)["__signature__"] = signature_of(function)
            if type(plain := getattr(function, "__func__", function)) is FunctionType:
                # With this mark, core treats a fake without a return annotation like a mock, and
                # keeps its results.
                vars(wrapper)["_durable_fake"] = plain
        return wrapper

    def _call(self, effect: partial[object], name: str, *, is_async: bool) -> object:
        attempt = current_attempt.get()
        if attempt is not None:
            self._service.use |= Use.IN_STEP
        elif self._workers.is_running and core.Simulator.inherited.get() is None:
            self._service.use |= Use.IN_UNKNOWN_THREAD
        call = Call(self._service, name, calling_line(), is_async)
        request = _Request(None if _is_in_fake.get() else attempt, call)
        with request.in_fake():
            result = effect()

        def reply(value: object) -> object:
            request.reply()
            return self._wrap_result(value, effect, name)

        async def await_reply(coming: Awaitable[object]) -> object:
            with request.in_fake():
                value = await coming
            await request.stop_if_cancelled()
            return reply(value)

        if request.loses_reply and (failing := failing_after_start(result, request.unanswered)):
            return failing
        # A lambda may return a coroutine too. Its effect is then yet to come.
        return await_reply(result) if inspect.iscoroutine(result) else reply(result)


class _Request:
    """A call of the fake. It gets a fault only if it is made in a step's attempt."""

    def __init__(self, attempt: Attempt | None, call: Call) -> None:
        self._attempt = attempt
        self._call = call
        self._fault = attempt.before_call(call) if attempt else NO_FAULT
        self.loses_reply = bool(self._fault & (Fault.CRASH | Fault.LOST_REPLY))

    @contextmanager
    def in_fake(self) -> Generator[None]:
        """Runs the fake's own code, whose calls get no fault.

        An exception that the fake raises counts as its reply, and so can be lost like one.
        """
        token = _is_in_fake.set(self._attempt is not None or _is_in_fake.get())
        try:
            yield
        except AssertionError:
            raise
        except Exception:
            self.reply()
            raise
        finally:
            _is_in_fake.reset(token)

    @contextmanager
    def unanswered(self) -> Generator[None]:
        """Runs the block as the fake's code, and then injects the fault that loses the reply."""
        with self.in_fake():
            yield
        self.reply()

    async def stop_if_cancelled(self) -> None:
        if self._attempt and self._fault == Fault.CANCEL:
            await self._attempt.stop()

    def reply(self) -> None:
        if self._attempt:
            self._attempt.after_call(self._call, self._fault)
