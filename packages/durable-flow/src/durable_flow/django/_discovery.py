"""Finds the workflows and jobs of a project, for a worker that is given no module."""

from functools import cache
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

from django.apps import apps
from django.conf import settings
from django.utils.module_loading import module_has_submodule

from durable_core.events import log
from durable_flow.django._jobs import project
from durable_flow.jobs._decorator import declared_jobs
from durable_flow.jobs._workflow import JobWorkflow
from durable_flow.worker._targets import workflows_in

_TASKS = "durable_flow.django.tasks"


def discover() -> list[str]:
    """Returns the targets: `workflows` modules, the project's jobs, and the task backend."""
    # Another app may have a module of this name for something else.
    targets = [name for name in _modules("workflows") if workflows_in(import_module(name))]
    if _project_jobs():
        targets.append(f"{__name__}:JOBS")
    backends: dict[str, dict[str, str]] = getattr(settings, "TASKS", {})
    if any(backend["BACKEND"].startswith(f"{_TASKS}.") for backend in backends.values()):
        targets.append(_TASKS)
    return targets


def _modules(name: str) -> list[str]:
    return [
        f"{app.name}.{name}"
        for app in apps.get_app_configs()
        if app.module is not None and module_has_submodule(app.module, name)
    ]


def _project_jobs() -> list[JobWorkflow[object]]:
    """Returns the jobs that the apps' `tasks` and `jobs` modules and the URLconf import."""
    urls = getattr(settings, "ROOT_URLCONF", None)
    for name in [*_modules("tasks"), *_modules("jobs"), urls]:
        if isinstance(name, str) and name != _TASKS:
            _import_once(name)
    return [job for job in declared_jobs() if job.host is project]


@cache
def _import_once(module: str) -> None:
    try:
        import_module(module)
    except Exception as error:
        if _mentions_durable(module):
            raise
        # such as the Celery tasks of a third-party app, in a project without Celery
        log.warning("%s is not searched for jobs, because importing it raises %r", module, error)


def _mentions_durable(module: str) -> bool:
    spec = find_spec(module)
    path = Path(spec.origin or "") if spec is not None else Path()
    return path.is_file() and b"durable_flow" in path.read_bytes()


def __getattr__(name: str) -> object:
    """Makes `JOBS` a target that any process can import, also one that has not searched yet."""
    if name != "JOBS":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return _project_jobs()
