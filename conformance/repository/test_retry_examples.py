"""People paste our examples, so each has a retry policy that outlasts an outage, or says it."""

import ast
import re
import sys
import textwrap
from datetime import timedelta
from pathlib import Path
from unittest import mock

from durable_core import Retry

ROOT = Path(__file__).parents[2]
POLICY = r"Retry\((?:[^()]|\([^()]*\))*\)"
GIVES_ITS_TIME = re.compile(r'(#|""").*(second|minute|no retry)')


def lasts(text, jitter):
    policy = eval(text, {"Retry": Retry, "timedelta": timedelta, "sys": sys})
    with mock.patch("random.uniform", jitter):
        return sum(map(policy.delay, range(1, min(policy.attempts, 1_000))), timedelta())


def examples():
    pages = [ROOT / "README.md", ROOT / "docs/llms.txt", *ROOT.glob("packages/*/README.md")]
    for file in [*pages, *ROOT.glob("docs/**/*.md"), *ROOT.glob("packages/*/src/**/*.py")]:
        for block in re.findall(r"```python\n(.*?)```", file.read_text("utf-8"), re.DOTALL):
            yield file, block
    for file in ROOT.glob("examples/**/*.py"):
        if "tests" not in file.relative_to(ROOT).parts:
            yield file, file.read_text("utf-8")


def test_the_policy_of_an_example_outlasts_ten_minutes_or_says_how_long_it_lasts():
    too_short = []
    for file, code in examples():
        for policy, comment in re.findall(rf'\b({POLICY})(.*(?:\n""".*)?)', code):
            for_any_error = re.sub(r"\bon=(\([^()]*\)|[\w.]+)", "on=None", policy)
            is_short = lasts(for_any_error, min) <= timedelta(minutes=10)
            if is_short and not GIVES_ITS_TIME.search(comment):
                too_short.append((file.name, policy))
    assert too_short == []


def policy_in(call):
    given = [one.value for one in getattr(call, "keywords", []) if one.arg == "retry"]
    return ast.unparse(given[0]) if given else None


def workflows():
    """Yields each workflow of the manual and the examples, with the policy on its decorator."""
    for file, code in examples():
        if "@workflow" not in code:
            continue
        for function in ast.walk(ast.parse(textwrap.dedent(code))):
            for decorator in getattr(function, "decorator_list", []):
                if ast.unparse(getattr(decorator, "func", decorator)) == "workflow":
                    yield f"{file.name}: {function.name}", function, policy_in(decorator)


def test_every_workflow_has_its_policy_on_the_decorator():
    found = list(workflows())
    assert len(found) > 100
    assert [where for where, _, policy in found if policy is None] == []


def test_no_step_repeats_the_policy_of_its_workflow():
    repeated = [
        where
        for where, function, policy in workflows()
        for call in ast.walk(function)
        if isinstance(call, ast.Call) and ast.unparse(call.func) in ("run.step", "run.each")
        if policy is not None and policy_in(call) == policy
    ]
    assert repeated == []


def test_the_guide_has_the_time_of_each_policy():
    guide = (ROOT / "docs/guide/05-steps-and-failures.md").read_text("utf-8")
    guide = guide.replace("one to two", "1 to 2")
    rows = re.findall(rf"^\| `({POLICY})`.*\| (\d+) to (\d+) (\w+) \|$", guide, re.MULTILINE)
    assert rows
    for policy, shortest, longest, unit in rows:
        found = [round(lasts(policy, jitter) / timedelta(**{unit: 1})) for jitter in (min, max)]
        assert found == [int(shortest), int(longest)], policy
