"""The families, by subject. Importing a module declares its families."""

from conformance.scenarios.operators.family import FAMILIES
from conformance.scenarios.operators.library import (  # noqa: F401
    children,
    cleanups,
    declared_sagas,
    finishes,
    sagas,
    steps,
)

__all__ = ["FAMILIES"]
