"""Imports the application that the arguments of the worker command name."""

import multiprocessing
import os
from dataclasses import KW_ONLY, dataclass, field

from durable_flow.inputs._objects import make_working_directory_importable, unquoted
from durable_flow.worker._frameworks import Framework, load_framework
from durable_flow.worker._logging import configure_logging
from durable_flow.worker._targets import WorkflowFunction, import_target, load_workflows


@dataclass(frozen=True, slots=True)
class Settings:
    """The arguments of `run` that a worker process takes unchanged."""

    targets: list[str]
    _: KW_ONLY
    store: str | None = field(repr=False)
    app: str | None
    concurrency: int
    grace: float
    budget: float
    step_context: str | None
    observer: str | None
    name: str | None
    log_level: str
    queues: list[str] | None
    burst: bool
    health: int | str | None


@dataclass(frozen=True, slots=True)
class Application:
    """The objects that the arguments name. None of the application's factories was called yet.

    Attributes:
        app: What `--app` or `DURABLE_APP` names, or `None`.
        make_observer: What `--observer` names, or `None`.
    """

    framework: Framework | None
    workflows: dict[str, WorkflowFunction]
    app: object
    make_observer: object


def import_application(
    settings: Settings, *, is_one_of_several: bool, process_name: str | None = None
) -> Application:
    """Imports the application, and sets up the log.

    Args:
        settings: The arguments.
        is_one_of_several: Whether the command has other processes, so that the log names this one.
        process_name: A new name for this process, which it takes after the targets are imported.
    """
    make_working_directory_importable()
    framework = load_framework()
    workflows = load_workflows(settings.targets)
    if process_name is not None:
        multiprocessing.current_process().name = process_name
    configure_logging(settings.log_level, source="[%(processName)s] " if is_one_of_several else "")
    app = unquoted(settings.app or os.environ.get("DURABLE_APP", ""))
    return Application(
        framework,
        workflows,
        app=import_target(app) if app else None,
        make_observer=import_target(settings.observer) if settings.observer else None,
    )


def store_url(settings: Settings, framework: Framework | None) -> str | None:
    """Returns the URL of `--store`, or else of the framework, or else of `DURABLE_URL`."""
    return settings.store or (framework.store_url() if framework else os.environ.get("DURABLE_URL"))
