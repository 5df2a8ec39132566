"""Core alone: the workflows of `with_durable` on the small engine, with its client and worker."""

from functools import partial

import durable_core
from conformance.benchmarks.comparison import with_durable

opened = partial(with_durable.opened, engine=durable_core)
