"""Compares a value with the type that is declared for it."""

lazy from durable_flow.runtime._functions.workflow_functions import TakesInput
lazy from durable_flow.runtime._values.given import Given
lazy from durable_flow.runtime._values.known_keys import dropped_keys, stored_keys
lazy from durable_flow.runtime._values.narrowing import (
    deferring_refusals,
    describe_narrowing,
    refuse_or_defer,
)
lazy from durable_flow.runtime._values.shape_checks import problems
lazy from durable_flow.runtime._values.shapes import Shape
lazy from durable_flow.runtime._values.typos import (
    Unknown,
    attributes_by_key,
    closest,
    unknown_fields,
)
lazy from durable_flow.runtime._values.wait_types import split_type
lazy from durable_flow.runtime.history._by_hand import refuse_typos
lazy from durable_flow.runtime.run._run import Askable

__all__ = [  # noqa: RUF022 - by subject
    # Annotations of calls
    "Given",  # an argument whose receiver may declare a `Literal`
    "TakesInput",  # a workflow that takes an input
    "Askable",  # an entity that replies
    # Fields that a class would lose
    "stored_keys",  # returns the key under which each field of a class is stored
    "dropped_keys",  # returns the keys of a dict that a class has not read
    "describe_narrowing",  # describes what an instance loses if it is read as its base class
    "refuse_or_defer",  # raises for lost fields, unless inside `deferring_refusals`
    "deferring_refusals",  # collects those errors during a call that may be a replay
    # Mistyped fields
    "unknown_fields",  # yields each dict in a value that has keys which are no fields
    "Unknown",  # a dict with keys that are no fields of its class
    "attributes_by_key",  # returns the fields of a class by their stored keys
    "closest",  # returns the field for which a name may be a typo
    "refuse_typos",  # raises `NotParsed` for a typo in a stored value
    # The type of a wait, for a client that does not have the class
    "Shape",  # describes what the value may be
    "split_type",  # reads the shape from a `Wait.type`
    "problems",  # returns why a plain value does not have a shape
]
