"""Sees the calls of a run with `sys.setprofile`, in each task and thread of the workflow.

An audit hook or a patched socket would miss open files and the connections of compiled drivers.
Coverage tools and debuggers use other hooks.
"""

import inspect
import sys
import threading
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from contextvars import Context, ContextVar, Token
from functools import partial
from types import BuiltinFunctionType, FrameType
from typing import cast
from weakref import WeakKeyDictionary

import durable_conformance
from durable_core.frozen import contextmanager
from durable_flow.runtime.execution.frames import TASK_CREATOR
from durable_flow.testing import _django
from durable_flow.testing._io import kinds
from durable_flow.testing._io.origins import Found, Origin, Watch, add_runner, module_of
from durable_flow.testing._patches import shared

type Function = Callable[..., object]

# Methods that run their first argument in a thread. They are wrapped, because that thread may have
# started before the hook was set.
_POOLS = (
    ("concurrent.futures.thread", "ThreadPoolExecutor", "submit"),
    ("anyio._backends._asyncio", "AsyncIOBackend", "run_sync_in_worker_thread"),
    ("asgiref.current_thread_executor", "CurrentThreadExecutor", "submit"),
)
_TOOLS = __name__.rsplit(".", 2)[0]  # the package that has `_io`
_OWN_PACKAGES = (durable_conformance.__name__, _TOOLS)
_START_THREAD = ("threading", "start")
_FUNCTION_NAMES = kinds.FUNCTION_NAMES | {TASK_CREATOR.co_name, _START_THREAD[1]}
_BUILTIN_NAMES = kinds.BUILTIN_NAMES | {"setprofile", "enable"}

_of_task: ContextVar[Origin | None] = ContextVar("durable_io_origin", default=None)
_creating_task: dict[FrameType, Token[Origin | None]] = {}
# Not a context variable: `to_thread` copies the context before it submits, and a plain thread
# inherits none.
_of_thread: WeakKeyDictionary[threading.Thread, Origin] = WeakKeyDictionary()

add_runner(__name__)


def is_taken() -> bool:
    """Returns whether another tool has the hook of this thread, or that of new threads."""
    return any(hook not in (None, _on_event) for hook in (sys.getprofile(), threading.getprofile()))


@contextmanager
def watching(watch: Watch) -> Generator[None]:
    """Notes the I/O of the workflow that the block runs."""
    token = _of_task.set(Origin(watch, None))
    try:
        with shared("threads", _hooking_other_threads()), ExitStack() as stack:
            watch.begin = lambda: stack.enter_context(_watching_this_thread(watch))
            if not watch.skipped:
                _begin(watch)
            yield
    finally:
        watch.begin = None
        _of_task.reset(token)


def enter_workflow() -> None:
    """Tells the watch, if there is one, that this task runs the workflow function."""
    if origin := _of_task.get():
        _of_task.set(Origin(origin.watch, ()))


def enter_worker(watch: Watch) -> None:
    """Tells a watch with `find_workflow` that this task runs a worker."""
    _of_task.set(Origin(watch, ()))


def note_store_call() -> None:
    """Tells the watch, if there is one, of a call of a store that stands in for a real one."""
    if _current_origin():
        frame = inspect.currentframe()
        while frame is not None and module_of(frame).startswith(_OWN_PACKAGES):
            frame = frame.f_back  # skip the memory store's frames, which would exempt the call
        _note(frame, kinds.Kind.DATABASE, None)


def enter_call(key: str) -> None:
    """Tells the watch, if there is one, that the workflow makes a call."""
    if (origin := _of_task.get()) and key not in origin.watch.skipped:
        _begin(origin.watch)


def _begin(watch: Watch) -> None:
    if begin := watch.begin:
        watch.begin = None
        begin()


def _current_origin() -> Origin | None:
    return _of_thread.get(threading.current_thread()) or _origin_of_task()


def _origin_of_task() -> Origin | None:
    origin = _of_task.get()
    return None if origin is None else origin.of_caller()


@contextmanager
def _watching_this_thread(watch: Watch) -> Generator[None]:
    with shared(threading.current_thread(), _hooking_this_thread()):
        try:
            yield
        finally:
            if sys.getprofile() is not _on_event:
                watch.is_complete = False


@contextmanager
def _hooking_this_thread() -> Generator[None]:
    if sys.getprofile() is None:
        sys.setprofile(_on_event)
    try:
        yield
    finally:
        if sys.getprofile() is _on_event:
            sys.setprofile(None)


def _imported_pools() -> Iterator[tuple[type, str]]:
    """Yields each class of `_POOLS` that is imported, with the name of its method to wrap."""
    for module, class_name, method in _POOLS:
        if pool := getattr(sys.modules.get(module), class_name, None):
            yield pool, method
    if _django.step_executor is not None:
        yield _django.step_executor, "submit"


@contextmanager
def _hooking_other_threads() -> Generator[None]:
    with ExitStack() as stack:
        for pool, method in _imported_pools():
            if original := vars(pool).get(method):
                stack.callback(setattr, pool, method, original)
                setattr(pool, method, _carrying_origin(original))
        threading.setprofile(_on_event)
        try:
            yield
        finally:
            if threading.getprofile() is _on_event:
                threading.setprofile(None)


def _carrying_origin(method: Function) -> object:
    """Wraps a method of `_POOLS`, so that the submitted work is traced to the workflow."""
    original = getattr(method, "__func__", method)

    def submit(pool: object, work: Function, /, *args: object, **options: object) -> object:
        origin, frame = _current_origin(), inspect.currentframe()
        if origin and frame:
            work = _working_for(origin.through(frame.f_back), work)
        del frame  # avoids a reference cycle
        return original(pool, work, *args, **options)

    if original is method:
        return submit
    # The result is only set as a class attribute, so its type does not matter.
    return cast("object", classmethod(submit))


def _working_for(origin: Origin, work: Function) -> Function:
    def watched(*args: object, **options: object) -> object:
        thread = threading.current_thread()
        with _watching_this_thread(origin.watch):
            _of_thread[thread] = origin
            try:
                # Check a built-in function here: the hook misses it when compiled code, such as
                # `partial`, calls it.
                _on_builtin(None, _innermost(work))
                return work(*args, **options)
            finally:
                _of_thread.pop(thread, None)

    return watched


def _innermost(work: object) -> object:
    """Returns the function inside a `partial`, also inside that of `asyncio.to_thread`."""
    while isinstance(work, partial):
        bound = cast("partial[object]", work)  # the result type does not matter here
        is_context_run = isinstance(getattr(bound.func, "__self__", None), Context)
        work = bound.args[0] if is_context_run and bound.args else bound.func
    return work


def _on_event(frame: FrameType, event: str, called: BuiltinFunctionType) -> None:
    """The profile hook. It runs for every call and return, so it must be fast, and never raise."""
    if event == "call":
        if frame.f_code.co_name in _FUNCTION_NAMES:
            _on_function(frame)
    elif event == "c_call":
        if called.__name__ in _BUILTIN_NAMES:
            _on_builtin(frame, called)
    elif _creating_task and event == "return" and frame in _creating_task:
        _of_task.reset(_creating_task.pop(frame))


def _on_builtin(frame: FrameType | None, called: object) -> None:
    if not isinstance(called, BuiltinFunctionType) or called.__name__ not in _BUILTIN_NAMES:
        return
    name, owner = called.__name__, called.__self__
    if threading.getprofile() is not _on_event:
        sys.setprofile(None)  # this thread has outlived the last watch
    elif kind := kinds.kind_of_builtin(name, owner):
        _note(frame, kind, owner)
    elif owner is sys and name == "setprofile" and frame and module_of(frame) != __name__:
        _note_lost_hook()


def _note_lost_hook() -> None:
    if origin := _current_origin():
        origin.watch.is_complete = False


def _on_function(frame: FrameType) -> None:
    function = module_of(frame), frame.f_code.co_name
    if frame.f_code is TASK_CREATOR:
        _on_new_task(frame)
    elif function == _START_THREAD:
        _on_new_thread(frame.f_locals["self"], frame.f_back)
    elif kind := kinds.kind_of_function(*function, owner := frame.f_locals.get("self")):
        _note(frame, kind, owner)


def _on_new_task(frame: FrameType) -> None:
    """Passes the origin on to a new task, by setting it while the task copies the context."""
    if origin := _origin_of_task():
        _creating_task[frame] = _of_task.set(origin.through(frame.f_back))


def _on_new_thread(thread: threading.Thread, caller: FrameType | None) -> None:
    """Traces a thread that the application starts. A library's thread may later serve others."""
    origin = _current_origin()
    if origin and caller and origin.watch.is_own(caller):
        _of_thread[thread] = origin.through(caller)


def _note(frame: FrameType | None, kind: kinds.Kind, owner: object) -> None:
    origin = _current_origin()
    if origin and not origin.watch.ignores(owner) and (lines := origin.through(frame).lines):
        origin.watch.found.setdefault(lines, Found(kind, origin.workflow))
