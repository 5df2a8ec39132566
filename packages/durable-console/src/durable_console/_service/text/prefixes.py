"""The common beginning of texts. Python 3.15 deprecates `os.path.commonprefix`."""

from collections.abc import Sequence
from itertools import takewhile


def common_prefix(texts: Sequence[str]) -> str:
    """Returns the longest text with which all begin."""
    columns = zip(*texts, strict=False)
    shared = takewhile(lambda column: len(set(column)) == 1, columns)
    return "".join(column[0] for column in shared)
