"""Makes the steps of a worker command wait for a busy database, in an application of any kind."""

import sys
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from importlib import import_module

from durable_core.engines.values import import_if_postponed
from durable_flow._bridge.contention import waiting_for_databases


@contextmanager
def covering_sqlalchemy() -> Generator[None]:
    """Makes steps wait for a busy database, if the application has imported SQLAlchemy 2."""
    import_if_postponed("sqlalchemy")
    with ExitStack() as stack:
        version = getattr(sys.modules.get("sqlalchemy"), "__version__", "1.")
        if not version.startswith("1."):  # the integration needs 2.0
            integration = import_module("durable_flow.sqlalchemy._contention")
            stack.enter_context(waiting_for_databases())
            stack.enter_context(integration.covering_engines())
        yield
