"""The hooks with which flow checks a value, or spares itself a walk of it."""

# The package comes before its modules, or two threads that import them can deadlock.
from durable_core import client as client
from durable_core import keys
from durable_core._values.ambiguity import comparing_with
from durable_core._values.classes import (
    annotation_of,
    cached_by_class,
    fields_of,
    real_class,
    stored_keys,
)
from durable_core._values.comparison import Changed, Comparison, Path, difference_from_record
from durable_core._values.conversions import unread
from durable_core._values.copies import copy_of
from durable_core._values.hints import annotation_of as parameter_annotation
from durable_core._values.hints import class_of, members_of, written_annotations
from durable_core._values.known_keys import dropped_keys
from durable_core._values.narrowing import (
    deferring_refusals,
    describe_narrowing,
    refuse_or_defer,
    with_refusal,
)
from durable_core._values.plain_form import is_plain
from durable_core._values.plans import comes_back
from durable_core._values.readers import form_of
from durable_core._values.typos import Unknown, attributes_by_key, closest, unknown_fields
from durable_core._values.verification import read_instance
from durable_core.client._start import log_other_inputs, logging_later, start_by_hand
from durable_core.history._by_hand import BY_HAND, is_input_to_judge, parse_message, refuse_typos

__all__ = [
    "BY_HAND",
    "Changed",
    "Comparison",
    "Path",
    "Unknown",
    "annotation_of",
    "attributes_by_key",
    "cached_by_class",
    "class_of",
    "closest",
    "comes_back",
    "comparing_with",
    "copy_of",
    "deferring_refusals",
    "describe_narrowing",
    "difference_from_record",
    "dropped_keys",
    "fields_of",
    "form_of",
    "is_input_to_judge",
    "is_plain",
    "is_sure_input",
    "log_other_inputs",
    "logging_later",
    "members_of",
    "parameter_annotation",
    "parse_message",
    "read_instance",
    "real_class",
    "refuse_or_defer",
    "refuse_typos",
    "start_by_hand",
    "stored_keys",
    "unknown_fields",
    "with_refusal",
    "written_annotations",
]


def is_sure_input(workflow: str, declared: object, value: object) -> bool:
    """Returns whether a trial read of an input would neither refuse nor log anything.

    A read also reports the types that an earlier input of the same workflow has lost.
    """
    return (workflow, keys.INPUT) not in unread and comes_back(declared, value)
