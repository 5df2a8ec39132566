"""Only the `_marks` modules set and read the attributes that the library adds to exceptions."""

import re
from pathlib import Path

PACKAGES = Path(__file__).parents[2] / "packages"
CORE = PACKAGES / "durable-core/src/durable_core"
RUNTIME = PACKAGES / "durable-flow/src/durable_flow/runtime"
MARKS = CORE / "_marks.py", RUNTIME / "_marks.py"
# It is versioned apart from those modules, and sets only the public marks, as an application does.
OF_AI = PACKAGES / "durable-ai/src/durable_ai/_provider_errors.py"
# Each store sets this mark as the contract says, whichever core it runs on, and the kit checks it.
OF_STORES = "durable_decided"


def files_with(pattern):
    sources = PACKAGES.glob("*/src/**/*.py")
    return {path for path in sources if re.search(pattern, text_of(path))}


def text_of(path):
    text = path.read_text("utf-8")
    return text if {CORE, RUNTIME} & {*path.parents} else text.replace(OF_STORES, "")


def test_no_other_module_knows_the_marks():
    names = set(re.findall(r'"(_?durable_\w+)"', "".join(map(text_of, MARKS))))
    assert files_with(rf'[".]({"|".join(names)})\b') == {*MARKS, OF_AI}


def test_no_other_module_adds_a_mark():
    exception = "(error|raised|refused|refusal|leaf)"
    access = rf"(vars\({exception}\)|{exception}\.__dict__|attr\({exception},)"
    assert files_with(rf"{access}.*durable_") == {*MARKS, OF_AI}
