"""`inspect.signature` works on every public name, as `help`, editors and `autospec` need it to."""

import inspect
from collections.abc import Iterator
from functools import cached_property
from importlib import import_module
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = sorted(path.parent for path in ROOT.glob("packages/*/src/durable_*/__init__.py"))

pytestmark = pytest.mark.slow


def public_modules(package: Path) -> Iterator[str]:
    for path in sorted(package.rglob("*.py")):
        parts = path.relative_to(package.parent).with_suffix("").parts
        parts = parts[:-1] if parts[-1] == "__init__" else parts
        is_for_flow = parts[:2] == ("durable_core", "engines")
        if not is_for_flow and not any(part.startswith("_") for part in parts):
            yield ".".join(parts)


def callables_in(owner: object, place: str) -> Iterator[tuple[str, object]]:
    """Yields our functions and classes in a module, with the methods of the classes."""
    for name in dir(owner):
        if name.startswith("_") and name not in ("__init__", "__call__"):
            continue
        member = getattr(owner, name, None)
        # not `isinstance`, which would load Django's settings
        if type(member) is property:
            member = member.fget
        elif type(member) is cached_property:
            member = member.func
        if callable(member) and str(getattr(member, "__module__", "")).startswith("durable_"):
            yield f"{place}.{name}", member
            if inspect.isclass(member) and inspect.ismodule(owner):
                yield from callables_in(member, f"{place}.{name}")


def problem_of(member: object) -> str:
    assert callable(member)
    try:
        inspect.signature(member)
    except ValueError:  # a class whose constructor is built in
        return ""
    except (NameError, ImportError, AttributeError, TypeError) as error:
        return repr(error)
    return ""


@pytest.mark.parametrize("package", PACKAGES, ids=lambda path: path.name)
def test_every_public_name_has_a_signature(package: Path) -> None:
    found = {
        place: member
        for module in public_modules(package)
        for place, member in callables_in(import_module(module), module)
    }
    assert found
    problems = [f"{place}: {said}" for place, one in found.items() if (said := problem_of(one))]
    assert not problems, "\n".join(problems)
