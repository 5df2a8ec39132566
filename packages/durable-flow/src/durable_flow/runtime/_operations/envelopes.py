"""Makes a `NotEncodable` name the path in the caller's value, without our wrapper around it."""

from collections.abc import Generator, Mapping

from durable_core.codec import coding_of
from durable_core.errors import NotEncodable, TooLarge
from durable_core.frozen import contextmanager


@contextmanager
def blaming(store: object, workflow: str, given: Mapping[str, object]) -> Generator[None]:
    """If the write of a wrapped value raises `NotEncodable`, raises that for the bare value.

    Args:
        store: The store, checkpointer or joined client that is written to.
        given: The caller's values, by the key under which an error names each.
    """
    try:
        yield
    except TooLarge:  # a kind of `NotEncodable` that names no path
        raise
    except NotEncodable:
        if (coding := coding_of(store)) is not None:
            for key, value in given.items():
                coding.encode(workflow, key, value)
        raise
