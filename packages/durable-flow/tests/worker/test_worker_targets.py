"""What the worker command and `durable replay` make of the modules that they import."""

import logging
import sys

import pytest

from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient
from durable_flow.inputs import import_object
from durable_flow.worker import main
from durable_flow.worker._targets import describe_workflows, load_workflows


def declaring(version, function="order", name="order"):
    return f"""
from durable_flow import workflow

@workflow(name={name!r}, version={version})
async def {function}(run):
    return {version}
"""


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Writes modules, whose names have to begin with `outlet`."""

    def write(**sources):
        for name, source in sources.items():
            (tmp_path / f"{name}.py").write_text(source)

    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(logging, "basicConfig", lambda **_: None)
    for name in "DURABLE_URL", "DURABLE_APP", "DJANGO_SETTINGS_MODULE":
        monkeypatch.delenv(name, raising=False)
    yield write
    for name in [name for name in sys.modules if name.startswith("outlet")]:
        del sys.modules[name]


@pytest.mark.parametrize(
    ("source", "overlooked"),
    [
        ("import outlet_2" + declaring(1), "version 2 .* at outlet_2:order"),
        ("lazy import outlet_2" + declaring(1), "version 2 .* at outlet_2:order"),
        ("import outlet_2" + declaring(3), "version 2 .* at outlet_2:order"),
        (declaring(2) + declaring(1), "version 2 .* at outlet:order"),
        (declaring(1) + declaring(2), "version 1 .* at outlet:order"),
    ],
    ids=["newer", "lazy", "older", "newer is rebound", "older is rebound"],
)
def test_a_module_that_lacks_an_imported_version_is_refused(write, source, overlooked):
    write(outlet=source, outlet_2=declaring(2))
    with pytest.raises(Misconfigured, match=overlooked):
        load_workflows(["outlet"])


@pytest.mark.parametrize(
    ("targets", "described"),
    [
        ("outlet outlet_2", "order (versions 1, 2)"),
        ("outlet outlet_2:order", "order (versions 1, 2)"),
        ("outlet:order", "order"),
        ("outlet:CHOSEN", "order"),
        ("outlet_2 outlet_mail", "mail, order (version 2)"),
    ],
)
def test_targets_may_have_every_version_or_choose_by_name(write, targets, described):
    write(
        outlet="import outlet_2" + declaring(1) + "CHOSEN = [order]",
        outlet_2=declaring(2),
        outlet_mail=declaring(1, "mail", "mail"),
    )
    assert describe_workflows(load_workflows(targets.split())) == described


def test_a_version_whose_import_has_failed_is_not_imported(write):
    optional = "try:\n    import outlet_2\nexcept ImportError:\n    pass"
    write(outlet=optional + declaring(1), outlet_2=declaring(2) + "import absent_library")
    assert describe_workflows(load_workflows(["outlet"])) == "order"


def test_a_version_in_the_main_script_counts_only_if_that_starts_the_worker(write):
    write(outlet=declaring(1))
    exec(declaring(2), {"__name__": "__main__"})
    assert load_workflows(["outlet"], is_main_application=False)
    with pytest.raises(Misconfigured, match="at __main__:order"):
        load_workflows(["outlet"])


def test_the_first_line_of_the_log_has_the_versions(write, caplog):
    write(outlet=declaring(1, "old") + declaring(2))
    caplog.set_level(logging.INFO)
    assert main(["outlet", "--store", "shop.db", "--burst"]) == 0
    assert " runs order (versions 1, 2) on " in caplog.messages[0]


def test_a_wrong_attribute_is_told_the_attributes(write):
    write(outlet=declaring(1, "order_v1") + declaring(2, "order_v2"))
    with pytest.raises(Misconfigured, match=r"its workflows are: order_v1, order_v2$"):
        load_workflows(["outlet:order"])


@pytest.mark.parametrize(
    "arguments",
    [
        "outlet_eager",
        "outlet_lazy",
        "outlet --app outlet_script:codec",
        "outlet --observer outlet_script:observe",
        "outlet --step-context outlet_script:context",
    ],
)
def test_an_exit_in_an_import_is_an_error(write, capsys, arguments):
    write(
        outlet=declaring(1),
        outlet_eager="import outlet_script" + declaring(1),
        outlet_lazy="lazy import outlet_script" + declaring(1),
        outlet_script="import sys\nsys.exit()",
    )
    assert main([*arguments.split(), "--store", "shop.db", "--burst"]) == 1
    assert "an import exits with 0, in line 2 of " in capsys.readouterr().err


def test_an_exit_in_the_import_of_an_object_keeps_its_message(write):
    write(outlet="raise SystemExit('KEY is not set')")
    with pytest.raises(Misconfigured, match="exits with 'KEY is not set', in line 1 of"):
        import_object("outlet:codec")


@pytest.mark.parametrize("mark", "'\"")
def test_durable_app_may_keep_the_quotation_marks_of_an_env_file(write, monkeypatch, mark):
    opening = "import durable_flow\ndef store(): return durable_flow.open('own.db')"
    write(outlet=opening + declaring(2))
    monkeypatch.setenv("DURABLE_APP", f"{mark}outlet:store{mark}")
    with BlockingClient("own.db") as client:
        client.start("order/1")
        assert main(["outlet", "--burst"]) == 0
        assert client.result("order/1") == Finished(2)
