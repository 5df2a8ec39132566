"""`--preload`: imports in the supervisor all that its worker processes would import."""

from contextlib import suppress
from functools import partial
from importlib import import_module

from durable_core.backend import urls
from durable_core.engines.stores import ENTRY_POINTS
from durable_core.errors import Misconfigured
from durable_flow.runtime._interface.passes import finish_own_imports
from durable_flow.runtime.worker._controls import load_registrations
from durable_flow.runtime.worker._preload.application import PreloadedApplication
from durable_flow.runtime.worker._preload.checks import check_platform
from durable_flow.runtime.worker._processes.limits import Limits
from durable_flow.worker._application import Settings, import_application, store_url
from durable_flow.worker._frameworks import Framework
from durable_flow.worker._logging import enable_log
from durable_flow.worker._serving import run_here
from durable_flow.worker._targets import import_target


def preload_application(
    settings: Settings,
    store_options: dict[str, object],
    limits: Limits,
    *,
    atexit_in_supervisor: bool,
) -> PreloadedApplication:
    """Imports the application, and prepares it for forks.

    Raises:
        Misconfigured: A target is wrong, or the application cannot be forked.
    """
    check_platform()
    framework = _import_everything(settings)
    return PreloadedApplication(
        partial(run_here, settings, store_options),
        framework.close_connections if framework else None,
        limits,
        atexit_in_supervisor=atexit_in_supervisor,
    )


def _import_everything(settings: Settings) -> Framework | None:
    """Imports what `run_here` would, and calls none of the application's factories."""
    application = import_application(settings, is_one_of_several=True, process_name="supervisor")
    if settings.step_context:
        import_target(settings.step_context)
    url = store_url(settings, application.framework)
    with suppress(ImportError, Misconfigured):  # the first worker process reports the error
        _import_store(url or "")
    load_registrations()
    finish_own_imports()
    enable_log()
    return application.framework


def _import_store(url: str) -> None:
    from importlib.metadata import entry_points, version  # slow to import

    scheme = urls.normalize(url).partition(":")[0]
    for point in entry_points(group=ENTRY_POINTS, name=scheme):
        point.load()
    # Preload what each process would otherwise import late, to build the worker's name and to read
    # the store's packaged files.
    version("durable-core")
    import_module("importlib.readers")
