"""Keeps what Sentry knows of one workflow or attempt from the events of another."""

import sys
from collections.abc import Callable
from contextlib import AbstractContextManager


def sentry_scope() -> Callable[[], AbstractContextManager[object]] | None:
    """Returns a factory of separate isolation scopes, once Sentry is set up."""
    sentry = sys.modules.get("sentry_sdk")
    if sentry is None or not getattr(sentry, "is_initialized", bool)():  # from version 2
        return None
    factory: Callable[[], AbstractContextManager[object]] = sentry.isolation_scope
    return factory
