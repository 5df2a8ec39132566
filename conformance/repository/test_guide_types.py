"""The check of the guides' types finds planted errors at their lines, and nothing else.

`.ci/types` runs that check on the manual.
"""

import re

import pytest

from conformance.repository.guide_types import ROOT, all_pages, check

PLANTED = """\
# A guide

```python
# shop/tasks.py
def price(item: str) -> int: ...


def unannotated():
    price(1)  # planted
```

1. A block in a list continues the file:

    ```python
    def main() -> str:
        return price("tea")  # planted
    ```

<!-- skip: next "it is checked all the same" -->
```python
def main() -> int:
    return price("tea")


main().upper()  # planted
```

<!-- given: settings services -->
```python
# views.py
from services import bank
from shop.tasks import price

bank.charge(settings.ACCOUNT, price("tea"))
price(None)  # planted
print(not_given)  # planted
```
"""
# It has a file of the same name, and none of the other page's names.
OTHER = """\
# Another guide

```python
# shop/tasks.py
def price(item: int) -> int: ...


price(1)
main()  # planted
```
"""


@pytest.mark.slow
def test_both_checkers_find_each_planted_error(tmp_path):
    texts = {"guide.md": PLANTED, "other.md": OTHER, "prose.md": "# No code\n"}
    for name, text in texts.items():
        (tmp_path / name).write_text(text)

    errors = check([tmp_path / name for name in texts], tmp_path / "cache")

    assert {(error.page.name, error.line, error.checker) for error in errors} == {
        (name, number, checker)
        for name, text in texts.items()
        for number, line in enumerate(text.splitlines(), 1)
        if line.endswith("# planted")
        for checker in ("mypy", "pyright")
    }


def test_no_page_silences_a_checker():
    pages = all_pages()
    assert ROOT / "docs/how-to/jobs.md" in pages
    for page in pages:
        assert not re.search(r"# (type|pyright|mypy):|\bcast\(", page.read_text("utf-8")), page
