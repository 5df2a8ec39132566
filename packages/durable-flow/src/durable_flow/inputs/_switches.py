"""Reads the value of a store's boolean option, for `--option` of the worker command and the CLI."""

# the boolean options of SQLite, Postgres and Redis
SWITCHES = ("create", "evictions", "flushed", "foreign_keys", "single_node", "stream")

_WORDS = {
    **dict.fromkeys(("true", "t", "yes", "y", "on"), True),
    **dict.fromkeys(("false", "f", "no", "n", "off"), False),
}


def read_switch(value: object) -> object:
    """Returns the boolean that a word such as `False` or `off` stands for.

    Any other value is left to the store, because a third party's option may have the same name.
    """
    if not isinstance(value, str):
        return value
    return _WORDS.get(value.strip().strip("'\"").lower(), value)
