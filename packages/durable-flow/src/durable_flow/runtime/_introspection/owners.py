"""Says whose code a frame runs. The engine decides by the application's frames only.

    async def traced(coroutine):  # a task factory puts this around each task
        with tracer.span():
            return await coroutine

If that `with` counted as the workflow's, no pass would be cached.
Test: `test_a_waiting_workflow_is_cached`.

[RUN-LOOP-WRAPPED] A wrapper that a task factory or a monitoring tool puts around a task's coroutine
    is not code of the workflow. The wrapper does not change which workflows are cached, which calls
    a failure postpones, or a timer's name. A timer that a stored order has under a wrapper's
    name fires at the recorded position.
"""

import inspect
from collections.abc import Callable
from enum import Enum, auto
from types import CodeType, CoroutineType, FrameType, ModuleType

from durable_core.engines.failures import LIBRARY_PACKAGES

RUNTIME = ("durable_core.", "durable_flow.runtime.")
"""The prefixes of the module names of the runtime, including core, on which it is built.

Flow's features and test tools are outside it. The engine reads their frames, callbacks and objects
as it reads the application's.
"""

ENGINE = (
    "durable_flow.runtime._claim",
    "durable_flow.runtime._engine.",
    "durable_flow.runtime._functions.",
    "durable_flow.runtime._introspection.",
    "durable_flow.runtime._step_options",
    "durable_flow.runtime._steps.",
    # The modules of `durable-core` that both engines use
    "durable_core._backoff",
    "durable_core._failure_report",
    "durable_core._steps.",
    "durable_core.engines.",
    "durable_core.history._caught",
    "durable_core.history._exception_form",
    "durable_core.history._failures",
)
"""The prefixes of the module names of the engine: the part of `RUNTIME` that runs a pass."""

# Monitoring tools whose task wrappers the engine cannot detect by itself: they wrap a coroutine
# before the event loop gets it, or only sometimes.
TOOLS = ("opentelemetry.instrumentation.asyncio", "ddtrace.contrib.internal.asyncio")

# The functions that were found to wrap the coroutines of tasks. By id, since hashing code is slow.
_wrappers: dict[int, CodeType] = {}

_frameworks: set[str] = set()  # the names of packages, each followed by a dot


class Owner(Enum):
    """Whose code a frame runs."""

    APPLICATION = auto()  # includes every library that has no member of its own here
    ANYIO = auto()
    ASYNCIO = auto()
    ENGINE = auto()
    RUNTIME = auto()  # the runtime without the engine
    TOOL = auto()  # a wrapper around a task's coroutine


_PACKAGES = {"asyncio": Owner.ASYNCIO, "anyio": Owner.ANYIO}


def owner_of(frame: FrameType) -> Owner:
    """Returns whose code a frame runs. The frame may be running, suspended or in a traceback."""
    module = str(frame.f_globals.get("__name__"))
    if module.startswith(ENGINE):
        return Owner.ENGINE
    if f"{module}.".startswith(RUNTIME):
        return Owner.RUNTIME
    if (owner := _PACKAGES.get(module.partition(".")[0])) is not None:
        return owner
    is_tool = id(frame.f_code) in _wrappers or module.startswith(TOOLS)
    return Owner.TOOL if is_tool else Owner.APPLICATION


def is_of_application(frame: FrameType) -> bool:
    """Returns whether the application can notice a frame's `except`, `finally` and `with`.

    The blocks of anyio count, because the engine does not know their purpose.
    """
    return owner_of(frame) in (Owner.APPLICATION, Owner.ANYIO)


def register_framework(*packages: ModuleType) -> None:
    """Declares that the blocks and shields in some packages protect no step from a cancellation.

    A framework may run ordinary work in `finally`, `except`, `__exit__` or `asyncio.shield`, where
    the work would go on after `cancel`. The framework's adapter calls this function once, at
    import. The application's own blocks and shields still protect, around the framework and in its
    callbacks.

    Args:
        packages: Imported packages or modules. A package includes its submodules.

    Raises:
        TypeError: An argument is not a module.

    Example:
        ```python
        register_framework(pydantic_ai, pydantic_graph)
        ```
    """
    for package in packages:
        if not isinstance(package, ModuleType):  # pyright: ignore[reportUnnecessaryIsInstance]
            raise TypeError(f"register_framework takes imported modules, and not {package!r}")
    for package in packages:
        _frameworks.add(f"{package.__name__}.")


def is_of_framework(frame: FrameType) -> bool:
    """Returns whether a frame runs code of a registered package. [RUN-CANCEL-FRAMEWORK]"""
    module = str(frame.f_globals.get("__name__"))
    return f"{module}.".startswith(tuple(_frameworks))


def is_of_user(frame: FrameType) -> bool:
    """Returns whether a frame runs the user's code: not a durable package, and not a framework."""
    is_ours = str(frame.f_globals.get("__name__")).partition(".")[0] in LIBRARY_PACKAGES
    return not is_ours and owner_of(frame) is Owner.APPLICATION and not is_of_framework(frame)


def register_wrapper(code: CodeType) -> None:
    """Registers a function that has been found around the coroutine of a task."""
    _wrappers[id(code)] = code


def register_wrapping_coroutine(coroutine: object) -> None:
    """Registers the function of a coroutine that has been found around that of a task."""
    if type(coroutine) is CoroutineType:
        register_wrapper(coroutine.cr_code)


def is_of_tool(coroutine: object) -> bool:
    """Returns whether a coroutine is a tool's wrapper around another."""
    frame = coroutine.cr_frame if type(coroutine) is CoroutineType else None
    return frame is not None and owner_of(frame) is Owner.TOOL


def register_callers_as_wrappers(runner: Callable[..., object]) -> None:
    """Registers the functions on the stack between the caller and `runner` as wrappers of tasks.

    `runner` is the function that runs the caller's task.
    """
    callers: list[CodeType] = []
    frame = inspect.currentframe()
    while frame is not None and frame.f_code is not runner.__code__:
        if owner_of(frame) is Owner.APPLICATION:
            callers.append(frame.f_code)
        frame = frame.f_back
    if frame is not None:
        for code in callers:
            register_wrapper(code)


def is_of_asyncio(frame: FrameType) -> bool:
    """Returns whether a frame runs code of asyncio or anyio."""
    return owner_of(frame) in (Owner.ASYNCIO, Owner.ANYIO)


def is_of_engine(frame: FrameType) -> bool:
    """Returns whether a frame runs code of the engine."""
    return owner_of(frame) is Owner.ENGINE
