"""How an engine reads declared types, and checks a value against them."""

lazy from durable_core._introspection.compiled import is_compiled
lazy from durable_core._values.aliases import computed_keys, config_of, input_paths
lazy from durable_core._values.ambiguity import comparing_with
lazy from durable_core._values.classes import (
    SCALARS,
    TIMES,
    Field,
    annotation_of,
    cached_by_annotation,
    cached_by_class,
    fields_of,
    is_mapping,
    is_named_tuple,
    is_root_model,
    is_sequence,
    is_stored_as_text,
    is_struct,
    is_typed_dict,
    pydantic_fields,
    real_class,
)
lazy from durable_core._values.comparison import Changed, Comparison, Path, difference_from_record
lazy from durable_core._values.constructors import nodes_of, runs_own_code
lazy from durable_core._values.conversions import unread
lazy from durable_core._values.copies import copy_of, is_json
lazy from durable_core._values.declared_forms import (
    BASE64,
    DICTS,
    SETS,
    declared_keys,
    is_path_class,
    read_base64,
    read_key,
)
lazy from durable_core._values.hints import (
    ANY,
    class_of,
    is_alias,
    is_union,
    members_of,
    name_of,
    origin_of,
    parameter_annotation,
    unwrap,
    written_annotations,
)
lazy from durable_core._values.notes import Refusal, metadata_of, with_metadata, without_metadata
lazy from durable_core._values.plain_form import is_dict, is_list, is_plain, parts_by_place
lazy from durable_core._values.plans import comes_back
lazy from durable_core._values.readers import (
    LISTS,
    OrNone,
    declared_type,
    field_types,
    form_of,
    is_type,
    moment,
)
lazy from durable_core._values.redaction import redacted, safe_cause
lazy from durable_core._values.rounding import would_round
lazy from durable_core._values.sent_types import TYPED_KEYS, has_typed_keys
lazy from durable_core._values.step_functions import (
    MOCK_MARK,
    function_of,
    is_async,
    is_async_def,
    is_mock,
)
lazy from durable_core._values.subclasses import as_base, as_queue
lazy from durable_core._values.verification import read_instance, verified

__all__ = [
    "ANY",
    "BASE64",
    "DICTS",
    "LISTS",
    "MOCK_MARK",
    "SCALARS",
    "SETS",
    "TIMES",
    "TYPED_KEYS",
    "Changed",
    "Comparison",
    "Field",
    "OrNone",
    "Path",
    "Refusal",
    "annotation_of",
    "as_base",
    "as_queue",
    "cached_by_annotation",
    "cached_by_class",
    "class_of",
    "comes_back",
    "comparing_with",
    "computed_keys",
    "config_of",
    "copy_of",
    "declared_keys",
    "declared_type",
    "difference_from_record",
    "field_types",
    "fields_of",
    "form_of",
    "function_of",
    "has_typed_keys",
    "input_paths",
    "is_alias",
    "is_async",
    "is_async_def",
    "is_compiled",
    "is_dict",
    "is_json",
    "is_list",
    "is_mapping",
    "is_mock",
    "is_named_tuple",
    "is_path_class",
    "is_plain",
    "is_root_model",
    "is_sequence",
    "is_stored_as_text",
    "is_struct",
    "is_type",
    "is_typed_dict",
    "is_union",
    "members_of",
    "metadata_of",
    "moment",
    "name_of",
    "nodes_of",
    "origin_of",
    "parameter_annotation",
    "parts_by_place",
    "pydantic_fields",
    "read_base64",
    "read_instance",
    "read_key",
    "real_class",
    "redacted",
    "runs_own_code",
    "safe_cause",
    "unread",
    "unwrap",
    "verified",
    "with_metadata",
    "without_metadata",
    "would_round",
    "written_annotations",
]
