"""DBOS with async workflows and steps, as the other systems have them."""

from functools import partial

from conformance.benchmarks.comparison import with_dbos

opened = partial(with_dbos.opened, is_async=True)
