"""The families, by subject. Importing a module declares its families."""

from conformance.scenarios.operators.family import FAMILIES
from conformance.scenarios.operators.library import children, cleanups, declared_sagas, sagas, steps  # noqa: F401

__all__ = ["FAMILIES"]
