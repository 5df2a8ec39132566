"""The first change of CONTRIBUTING.md works, and the pages for contributors link to real files."""

import re
from pathlib import Path
from textwrap import dedent

import pytest

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "CONTRIBUTING.md").read_text("utf-8")


def before_and_after(path, diff):
    """Returns a file without and with a diff, also for a reader who has just applied the diff."""
    lines = dedent(diff).splitlines(keepends=True)
    old = "".join(line[1:] for line in lines if not line.startswith("+"))
    new = "".join(line[1:] for line in lines)
    before = (ROOT / path).read_text("utf-8").replace(new, old)
    assert before.count(old) == 1
    return before, before.replace(old, new)


def run_cases(tests, source):
    module, names = {}, {}
    exec(source, module)
    exec(tests, names)
    names["parse_duration"] = module["parse_duration"]
    test = names["test_spellings_of_a_duration"]
    _parameters, cases = test.pytestmark[0].args
    for case in cases:
        test(*case)


def test_the_first_change_makes_its_failing_test_pass():
    source_path, test_path = re.findall(r"packages/\S+\.py", PAGE)[:2]
    new_case, change = re.findall(r"```diff\n(.*?) *```", PAGE, re.DOTALL)
    _, tests = before_and_after(test_path, new_case)
    old_source, new_source = before_and_after(source_path, change)
    with pytest.raises(ValueError, match="is not a duration"):
        run_cases(tests, old_source)
    run_cases(tests, new_source)


def test_the_pages_for_contributors_link_to_files_that_exist():
    pages = [
        ROOT / "CONTRIBUTING.md",
        ROOT / "ARCHITECTURE.md",
        ROOT / "conformance/benchmarks/README.md",
        ROOT / "conformance/repository/README.md",
        ROOT / ".ci/README.md",
        ROOT / "packages/durable-flow/src/durable_flow/runtime/_engine/README.md",
        *ROOT.glob("conformance/scenarios/*/README.md"),
    ]
    for page in pages:
        for target in re.findall(r"\]\((?!http)([^)#]+)", page.read_text("utf-8")):
            assert (page.parent / target).exists(), (page, target)
