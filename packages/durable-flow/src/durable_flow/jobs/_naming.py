"""The name of a job: by default where a worker would import its function from."""

import sys
from pathlib import Path

from durable_core.errors import Misconfigured, shortened

_SCRIPTS = ("__main__", "__mp_main__")


def name_of(function: object, given: object) -> str:
    """Returns the name of a job. Raises: `Misconfigured`."""
    if given is None:
        return _default_name(function)
    if not isinstance(given, str) or not given or "/" in given:
        raise Misconfigured(
            f"a job needs a name without a slash, and has {shortened(given)}: write "
            "@job(name='shop.tasks.export')"
        )
    return given


def _default_name(function: object) -> str:
    """Returns the module and the qualified name. Raises: `Misconfigured` if they are not stable."""
    qualified = str(getattr(function, "__qualname__", "<unnamed>"))
    module = _importable_name(getattr(function, "__module__", None))
    if "<" in qualified or module is None:
        raise Misconfigured(
            f"the job {qualified} has no name by which a worker could find it: define it at the "
            "top level of a module, or write @job(name=...)"
        )
    return f"{module}.{qualified}"


def _importable_name(module: str | None) -> str | None:
    if module not in _SCRIPTS:
        return module
    script = sys.modules[str(module)]
    if script.__spec__ is not None:  # `python -m`
        return script.__spec__.name
    path = Path(getattr(script, "__file__", None) or "")
    if path.suffix != ".py":  # a prompt or a notebook
        return None
    parts = [path.stem]
    for folder in path.absolute().parents:
        if not (folder / "__init__.py").exists():
            break
        parts.insert(0, folder.name)
    return ".".join(parts)
