"""Collects what a test has left, without a look at all that the tests before it have left."""

import gc
from contextlib import contextmanager


@contextmanager
def collecting_own_garbage():
    """Collects only at the end of the block, when all its objects are still young."""
    gc.disable()
    try:
        yield
        gc.collect(0)
    finally:
        gc.enable()
