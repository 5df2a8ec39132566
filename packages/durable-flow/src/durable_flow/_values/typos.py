"""Tells which field somebody meant by a name that is none."""

import re
from collections.abc import Iterable
from difflib import get_close_matches

_ALIKE = 0.8  # as "saets" is to "seats", and "updated_at" is not to "created_at"


def closest(name: str, fields: Iterable[str]) -> str | None:
    """Returns the field for which a name may be a typo. "line2" is no typo for "line1"."""
    numbers = re.findall(r"\d+", name)
    by_folded = {one.casefold(): one for one in fields if re.findall(r"\d+", one) == numbers}
    close = get_close_matches(name.casefold(), by_folded, n=1, cutoff=_ALIKE)
    return by_folded[close[0]] if close else None
