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
    """An object may have no `==`, and its `repr` may be an address, or leave fields out."""
    pickler = pickle.Pickler(written := io.BytesIO())
    pickler.fast = True  # or the bytes would depend on which equal parts are one object
    try:
        pickler.dump(value)
    except Exception:  # the codec can encode more than pickle
        return repr(value)
    return written.getvalue().hex()
