"""The rules know the policy of `@workflow(retry=)`."""

import pytest

from checked_shop import check, codes

HEAD = """
from durable_flow import Retry, Run, Saga, StepFailed, Undone, workflow
PATIENTLY = Retry(attempts=300)
patient = workflow(retry=PATIENTLY)
async def reserve() -> None: raise KeyError
"""


def guarded(caught, options=""):
    return f"""
    try: await run.step("reserve", reserve{options})
    except {caught}: pass
"""


def flow(options, body, name="order"):
    return f"@workflow({options})\nasync def {name}(run: Run) -> None:{body}\n"


def with_helper(body, *options):
    flows = [flow(one, " await help(run)", f"order{n}") for n, one in enumerate(options)]
    return f"async def help(run):{body}\n{''.join(flows)}"


SAGA = """
    try:
        async with Saga(run) as saga:
            saga.undo("release", reserve)
            await run.step("reserve", reserve{})
    except (Undone, KeyError): pass
"""
RETRY = "retry=Retry()"
WRONG = {
    "own exception": (flow(RETRY, guarded("KeyError")), "DUR303", "the workflow's `retry=`"),
    "variable": (flow("retry=PATIENTLY", guarded("KeyError")), "DUR303", "the workflow's"),
    "forever": (flow("retry=Retry.forever()", guarded("KeyError")), "DUR303", "forever"),
    "other failures": (flow(RETRY, guarded("KeyError", ", failures=(OSError,)")), "DUR303", "kind"),
    "helper": (with_helper(guarded("KeyError"), RETRY, "retry=PATIENTLY"), "DUR303", "workflow's"),
    "opted out": (flow(RETRY, guarded("StepFailed", ", retry=None")), "DUR303", "own exception"),
    "at most once": (flow(RETRY, guarded("StepFailed", ", at_most_once=True")), "DUR303", "own"),
    "no policy": (flow("retry=None", guarded("StepFailed")), "DUR303", "own exception"),
    "beside a workflow with one": (
        flow("", guarded("StepFailed")) + flow(RETRY, " pass", "other"),
        "DUR303",
        "own exception",
    ),
    "saga, opted out": (flow(RETRY, SAGA.format(", retry=None")), "DUR306", "`failures=`"),
}
RIGHT = {
    "StepFailed": flow(RETRY, guarded("StepFailed")),
    "opted out": flow(RETRY, guarded("KeyError", ", retry=None")),
    "at most once": flow(RETRY, guarded("KeyError", ", at_most_once=True")),
    "options of the step": flow(RETRY, guarded("KeyError", ", **options")),
    "unknown policy": flow("retry=load()", guarded("KeyError")),
    "options of the workflow": flow("**options", guarded("StepFailed")),
    "decorator in a variable": f"@patient\nasync def order(run: Run):{guarded('StepFailed')}",
    "helper": with_helper(guarded("StepFailed"), RETRY),
    "shared helper": with_helper(guarded("KeyError"), RETRY, ""),
    "callback": f"async def back(run: Run):{guarded('StepFailed')}"
    + flow(RETRY, " await dispatch(run, back)"),
    "saga": flow("retry=Retry.forever()", SAGA.format("")),
}


def written(tmp_path, program):
    path = tmp_path / "shop.py"
    path.write_text(HEAD + program, "utf-8")
    return path


@pytest.mark.parametrize("name", WRONG)
def test_a_mistake_is_reported_with_its_remedy(tmp_path, name):
    program, code, remedy = WRONG[name]
    shop = written(tmp_path, program)
    assert codes(shop) == [code]
    assert remedy in check(shop).output.partition(code)[2]


@pytest.mark.parametrize("name", RIGHT)
def test_twin_a_right_program_is_not_reported(tmp_path, name):
    assert codes(written(tmp_path, RIGHT[name])) == []
