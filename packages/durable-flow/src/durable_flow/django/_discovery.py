"""Finds the workflows and jobs of a project, for a worker that is given no module."""

import sys
from collections.abc import Collection, Iterable
from functools import cache
from importlib import import_module
from importlib.metadata import distributions, packages_distributions
from pathlib import Path
from types import ModuleType
from typing import Never

from django.apps import apps
from django.conf import settings
from django.utils.module_loading import module_has_submodule

from durable_core.errors import Misconfigured
from durable_flow.django._jobs import project
from durable_flow.inputs._objects import refusing_exit
from durable_flow.jobs._decorator import declared_jobs
from durable_flow.jobs._running.workflow import JobWorkflow
from durable_flow.runtime._interface.passes import version_of
from durable_flow.runtime.events import log
from durable_flow.worker._targets import Found, perform_lazy_imports, workflows_in
from durable_flow.workflows import Workflow

type AnyWorkflow = Workflow[Never, object]

_TASKS = "durable_flow.django.tasks"
_INSTALLED = frozenset({"site-packages", "dist-packages"})


@refusing_exit()
def discover() -> list[str]:
    """Returns the targets: `workflows` modules, the modules of jobs, and the task backend."""
    # Skip a `workflows` module without workflows: another app may use that name for something else.
    targets = [module.__name__ for module in _import_from_apps("workflows") if workflows_in(module)]
    if _project_jobs():
        targets.append(f"{__name__}:JOBS")
    if _workflows_beside_jobs():
        targets.append(f"{__name__}:WORKFLOWS")
    backends: dict[str, dict[str, str]] = getattr(settings, "TASKS", {})
    if any(backend["BACKEND"].startswith(f"{_TASKS}.") for backend in backends.values()):
        targets.append(_TASKS)
    return targets


def __getattr__(name: str) -> object:
    """Computes `JOBS` and `WORKFLOWS` on import, for a process that has not called `discover`."""
    if name == "JOBS":
        return _project_jobs()
    if name == "WORKFLOWS":
        return Found(_workflows_beside_jobs())
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def _project_jobs() -> list[JobWorkflow[object]]:
    """Returns the jobs that the apps' `tasks` and `jobs` modules and the URLconf import."""
    for module in _import_from_apps("tasks", "jobs"):
        perform_lazy_imports(module)
    urls = getattr(settings, "ROOT_URLCONF", None)
    if isinstance(urls, str) and (urlconf := _import_once(urls)):
        perform_lazy_imports(urlconf)
    return [job for job in declared_jobs() if job.host is project]


# Workflows outside `workflows.py`


def _workflows_beside_jobs() -> list[AnyWorkflow]:
    """Returns the workflows defined beside jobs. Raises: `Misconfigured` for a duplicate name."""
    jobs = _project_jobs()
    preferred: list[AnyWorkflow] = [*jobs, *_workflows_of(_import_from_apps("workflows"))]
    taken = {(workflow.workflow_name, version_of(workflow)) for workflow in preferred}
    # By name and version: the workflows, each with the first module that has it.
    by_name: dict[tuple[str, int], dict[AnyWorkflow, str]] = {}
    for module in _modules_of(jobs):
        for workflow in workflows_in(module):
            if not isinstance(workflow, JobWorkflow) and workflow not in preferred:
                namesakes = by_name.setdefault((workflow.workflow_name, version_of(workflow)), {})
                namesakes.setdefault(workflow, module.__name__)
    found: list[AnyWorkflow] = []
    for (name, version), namesakes in by_name.items():
        if (name, version) in taken or len(namesakes) > 1:
            raise Misconfigured(
                f"several workflows are called {name!r}: give the one in "
                f"{' or '.join(namesakes.values())} another name= in @workflow. Runs under this "
                "name stay with the one in workflows.py or the job, if there is one"
            )
        found.extend(namesakes)
    return found


def _workflows_of(modules: Iterable[ModuleType]) -> list[AnyWorkflow]:
    return [workflow for module in modules for workflow in workflows_in(module)]


def _modules_of(jobs: Collection[JobWorkflow[object]]) -> list[ModuleType]:
    """Returns `tasks` and `jobs` with their imported submodules, and those that declare a job."""
    searched = tuple(f"{module.__name__}." for module in _import_from_apps("tasks", "jobs"))
    declaring = {getattr(job.function, "__module__", "") for job in jobs}
    imported = sorted(sys.modules.copy().items())
    return [
        module for name, module in imported if name in declaring or f"{name}.".startswith(searched)
    ]


# Imports


def _import_from_apps(*names: str) -> list[ModuleType]:
    """Returns the modules of these names that the installed apps have."""
    paths = [
        f"{app.name}.{name}"
        for name in names
        for app in apps.get_app_configs()
        if app.module is not None and module_has_submodule(app.module, name)
    ]
    modules = [_import_once(path) for path in paths if path != _TASKS]
    return [module for module in modules if module is not None]


@cache
def _import_once(module: str) -> ModuleType | None:
    """Imports a module. If a third party's module fails, logs the error and returns `None`."""
    try:
        return import_module(module)
    except Exception as error:
        if not _is_of_third_party(module):
            raise
        # This happens with the Celery tasks of a third-party app, in a project without Celery.
        log.warning("%s is not searched for jobs, because importing it raises %r", module, error)
        return None


def _is_of_third_party(module: str) -> bool:
    """Returns whether a module belongs to an installed package that has no use for a worker.

    A project may itself be installed. Then the project's apps are in the distribution of the
    settings.
    """
    package = module.partition(".")[0]
    if module == getattr(settings, "ROOT_URLCONF", None) or _is_installed_with_settings(package):
        return False
    app = apps.get_containing_app_config(module)
    if app is None or not _is_installed(app.name, Path(app.path)):
        return False
    path = Path(app.path, module.rpartition(".")[2])
    sources = [path.with_suffix(".py"), *path.rglob("*.py")]
    return not any(one.is_file() and b"durable_flow" in one.read_bytes() for one in sources)


def _is_installed(app: str, folder: Path) -> bool:
    """Returns whether an installer has put an app there, also with `pip install --target`."""
    if not _INSTALLED.isdisjoint(folder.parts):
        return True
    root = folder.joinpath(*[".."] * len(app.split("."))).resolve()
    prefix = app.replace(".", "/") + "/"
    records = (one.read_text("RECORD") or "" for one in distributions(path=[str(root)]))
    return any(line.startswith(prefix) for record in records for line in record.splitlines())


def _is_installed_with_settings(package: str) -> bool:
    of_settings = str(settings.SETTINGS_MODULE).partition(".")[0]
    if package == of_settings:
        return True
    owners = packages_distributions()
    return not set(owners.get(package, ())).isdisjoint(owners.get(of_settings, ()))
