"""The wrong engines for the clauses about typed values and unusable results."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-VALUE",
    "durable_core._values.verification:verify",
    "a value is not read back when it is written",
)
def _(_real, *_arguments):
    return None


@breaks(
    "RUN-VALUE",
    "durable_core._values.aliases:needs_renaming",
    "a model is read under the keys that it stores",
)
def _(_real, _kind):
    return False


@breaks(
    "RUN-VALUE-STEP",
    "durable_core.parsing:_repeat_refusal",
    "a revived workflow takes the refused result",
)
def _(_real, *_arguments):
    return None


@breaks(
    "RUN-VALUE-NOTES",
    "durable_core._values.notes:write_metadata",
    "zones and unset fields are not stored",
)
def _(_real, _value):
    return ""


@breaks(
    "RUN-VALUE-NOTES",
    "durable_core._values.dumps:_in_fixed_order",
    "a set is written in the order of its hashes",
)
def _(_real, _value, dumped):
    return dumped


@breaks(
    "RUN-VALUE-ANY",
    "durable_core._values.verification:warn_of_losses",
    "a Decimal becomes text in silence",
)
def _(_real, *_arguments):
    return None


@breaks(
    "RUN-VALUE-ANY",
    "durable_core._values.conversions:remember",
    "a Decimal in an input becomes text in silence",
)
def _(_real, *_arguments):
    return None


@breaks(
    "RUN-VALUE-CONSTRUCTOR",
    "durable_core._values.constructors:warn_of_changed_fields",
    "a constructor changes a field in silence",
)
def _(_real, *_arguments):
    return None


@breaks(
    "RUN-VALUE-AMBIGUOUS",
    "durable_core._values.ambiguity:warn_of_subclass",
    "the fields of a subclass are dropped in silence",
)
def _(_real, *_arguments):
    return None


@breaks(
    "RUN-ANSWER-FIELDS",
    "durable_flow.runtime._values.shape_checks:problems",
    "fields and formats are not checked",
)
def _(_real, *_arguments, **_options):
    return []


@breaks(
    "RUN-PARSE-QUIET", "durable_core._values.redaction:safe_cause", "the cause quotes the value"
)
def _(_real, error, _stored):
    return error


@breaks(
    "RUN-START",
    "durable_core.codec:first_by_value",
    "an equal input in another order is taken for another one",
)
def _(_real, _store, _value, recorded):
    return recorded


@breaks(
    "RUN-RETRY-FINAL",
    "durable_core._failure_report:is_marked_final",
    "a refused request is sent again",
)
def _(_real, _error):
    return False


@breaks(
    "RUN-REJECT",
    "durable_flow.runtime._engine.records.rejections:Rejections.record",
    "a malformed result is replayed on every attempt",
)
async def _(_real, _rejections):
    return None


@breaks(
    "RUN-VALUE-SUBCLASS",
    "durable_core._values.subclasses:has_own_data",
    "the attributes of a subclass are dropped",
)
def _(_real, _value):
    return False


@breaks("RUN-VALUE-ROW", "durable_core._values.rows:check_loaded", "an expired row is stored")
def _(_real, _row):
    return None


@breaks(
    "RUN-VALUE-UNSTORABLE",
    "durable_core._values.storable:check_storable",
    "the function runs, and its result is lost",
)
def _(_real, _parse):
    return None


@breaks(
    "RUN-VALUE-MOCK",
    "durable_flow.runtime._values.mocks:MockParser.remember",
    "the result of a mock comes back in its plain form",
)
def _(_real, *_arguments):
    return None


@breaks(
    "RUN-VALUE-DECLARED",
    "durable_core._values.declared:_declares",
    "bytes are converted where only another such type is declared",
)
def _(_real, _types, _is_wanted):
    return True


@breaks(
    "RUN-VALUE-DECLARED",
    "durable_core._values.declared_forms:rank_in_set",
    "a declared set is written in the order of its hashes",
)
def _(_real, _item):
    return 0, ""


@breaks(
    "RUN-VALUE-DECLARED",
    "durable_core._values.verification:check_sent_types",
    "int keys of a signal arrive as text",
)
def _(_real, *_arguments):
    return None


@breaks(
    "RUN-VALUE-EMPTY",
    "durable_core._values.declared:_has_no_fields",
    "an empty dict comes back as a class",
)
def _(_real, _kind):
    return False


@breaks(
    "RUN-STEP-WRAPPED",
    "durable_flow.runtime._introspection.decorators:_runs_loop",
    "a decorator that calls asyncio.run is called in the event loop",
)
def _(_real, _wrapper):
    return False


@breaks(
    "RUN-STEP-WRAPPED",
    "durable_flow.runtime._introspection.decorators:_runs_loop",
    "a decorator that needs the event loop is called in a thread",
)
def _(_real, _wrapper):
    return True


@breaks(
    "RUN-RETRY-FOREVER",
    "durable_flow.runtime.hooks._policies:report_if_stuck",
    "a step is retried in silence",
)
def _(*_):
    pass


@breaks("RUN-RETRY-TIME", "durable_core._backoff:time_limit_of", "the time is unlimited")
def _(_real, _retry):
    return None


@breaks("RUN-RETRY-ON", "durable_core._backoff:Retry._covers", "every exception is retried")
def _(_real, _retry, _error):
    return True


@breaks(
    "RUN-ANSWER-WHOLE", "durable_flow.runtime._values.narrowing:_shapes_at", "items are not checked"
)
def _(_real, *_arguments):
    return []
