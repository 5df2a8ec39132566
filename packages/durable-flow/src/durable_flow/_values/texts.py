"""Makes a text that is the same for equal stored values."""

import io
import json
import pickle

from durable_core.codec import plain


def text_of(value: object) -> str:
    """Returns the text of a value, also of one that only a custom codec can encode."""
    try:
        return json.dumps(plain(value), sort_keys=True)
    except Exception:  # pydantic has an error of its own, and so may a serializer
        return _contents_of(value)


def _contents_of(value: object) -> str:
    """Returns a text for a value that JSON cannot hold, made from its pickle.

    The object may have no `==`, and its `repr` may be an address, or leave fields out.
    """
    pickler = pickle.Pickler(written := io.BytesIO())
    # Turn off the memo, or the bytes would depend on which equal parts are the same object.
    pickler.fast = True
    try:
        pickler.dump(value)
    except Exception:  # a custom codec may encode what pickle cannot
        return repr(value)
    return written.getvalue().hex()
