"""Maps the first release's names to where each one is, and to what to use instead."""

_HERE = "durable_core._compat"

_PARSERS = {
    "nothing": (f"{_HERE}.parsers:nothing", "the annotation `-> None`"),
    "list_of": (f"{_HERE}.parsers:list_of", "list[...]"),
    "dict_of": (f"{_HERE}.parsers:dict_of", "dict[str, ...]"),
}
_FORK = {"fork": (f"{_HERE}.forks:fork", "durable_flow.fork.fork")}

FORMER = {
    "durable_core": {
        **_PARSERS,
        **_FORK,
        "moment": ("durable_core.parsing:moment", "the type datetime"),
    },
    "durable_core.client": _FORK,
    "durable_core.parsing": _PARSERS,
    "durable_core.worker": {"Timed": (f"{_HERE}.stores:Timed", "hasattr(store, 'monotonic')")},
    "durable_core.codec": {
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
