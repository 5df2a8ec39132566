"""Maps the names that a module has lost to where each one is, and to what to use instead."""

_HERE = "durable_core._compat"

_PARSERS = {
    "nothing": (f"{_HERE}.parsers:nothing", "the annotation `-> None`"),
    "list_of": (f"{_HERE}.parsers:list_of", "list[...]"),
    "dict_of": (f"{_HERE}.parsers:dict_of", "dict[str, ...]"),
}
_FORK = {"fork": (f"{_HERE}.forks:fork", "durable_flow.fork.fork")}


def _imported(modules: str = "", **names_by_module: str) -> dict[str, tuple[str, None]]:
    """Returns the entries of what a module of 0.2 imported for its own use. They do not warn."""
    entries = {name: (f"durable_core.{name}", None) for name in modules.split()}
    for module, names in names_by_module.items():
        entries |= {name: (f"durable_core.{module}:{name}", None) for name in names.split()}
    return entries


FORMER = {
    "durable_core": {
        **_PARSERS,
        **_FORK,
        **_imported(deprecation="former_names"),
        "moment": ("durable_core.parsing:moment", "the type datetime"),
    },
    "durable_core.asking": _imported(
        "keys",
        client="monotonic_of result status",
        contract="Catalog Durable E Failed Finished T",
        errors="Misconfigured NoReply shortened",
        messages="Envelope NO_START",
        parsing="Parser check_parser parsed",
        starting="StartOptions",
    ),
    "durable_core.bulk": _imported(
        "keys",
        contract="Catalog Checkpointer Client Listed Recorded State",
        deprecation="current_store",
        errors="Misconfigured",
        sealing="Sealer",
        starting="StartOptions describe_start pairs_in",
        tagging="TagValue tags_as_text tags_in",
    ),
    "durable_core.client": {
        **_FORK,
        **_imported(
            "keys urls",
            codec="first_by_value",
            contract=(
                "Catalog Client Durable Failed Finished Listed Locator Published Recorded Reviver "
                "Starter"
            ),
            deprecation="accepts_former_name current_store",
            errors="Misconfigured NotAsked ReservedKey",
            history="RecordedFailure parent_of read_outcome",
            messages="Envelope NO_START",
            parsing="Parser check_parser parsed",
            sealing="Sealer",
            sizes="SizeLimits",
            starting="StartOptions describe_start",
            tagging="TagValue",
        ),
    },
    "durable_core.history": _imported(
        "keys",
        contract="Failed Finished Value",
        keys="AGAIN BEGAN CANCEL CANCELLED CHILD ENDED FAILED",
    ),
    "durable_core.parsing": _PARSERS,
    "durable_core.worker": {"Timed": (f"{_HERE}.stores:Timed", "hasattr(store, 'monotonic')")},
    "durable_core.codec": {
        **_imported(contract="Checkpointer"),
        "MAX_DEPTH": (
            "durable_core._values.plain_form:MAX_DEPTH",
            "the NotEncodable that JsonCodec raises",
        ),
        "MAX_DIGITS": (
            "durable_core._values.plain_form:MAX_DIGITS",
            "the NotEncodable that JsonCodec raises",
        ),
        "encoded_for": (f"{_HERE}.coding:encoded_for", "Coding.encode"),
        "decoded_for": (f"{_HERE}.coding:decoded_for", "Coding.decode"),
        "all_decoded": (f"{_HERE}.coding:all_decoded", "Coding.decode_all"),
        "roundtripped": (f"{_HERE}.coding:roundtripped", "Coding.roundtrip"),
    },
}
