"""Temporal with local activities, which promise less than a step.

The server gets their results when the workflow task ends, so a crash may repeat several of them.
"""

from functools import partial

from conformance.benchmarks.comparison import with_temporal

opened = partial(with_temporal.opened, is_local=True)
