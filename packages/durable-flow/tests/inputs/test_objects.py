"""`import_object` reads `module:attribute` for the worker command and the CLI."""

import sys

import pytest

from durable_flow.inputs import import_object

MODULE = """
from contextlib import asynccontextmanager

class Codec:
    encode = decode = __call__ = None

codec = Codec()
def make_codec(): return codec

@asynccontextmanager
async def open_store(): yield
opening = open_store()
"""


@pytest.fixture(autouse=True)
def application(tmp_path, monkeypatch):
    (tmp_path / "named-app.py").write_text(MODULE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    yield
    sys.modules.pop("named-app", None)


def test_the_module_may_be_in_the_working_directory_and_the_attribute_may_have_dots():
    assert import_object("named-app:Codec.__name__") == "Codec"


def test_a_class_or_a_function_is_called_only_on_request():
    kind, codec = import_object("named-app:Codec"), import_object("named-app:codec")
    assert type(import_object("named-app:Codec", call=True)) is kind
    assert import_object("named-app:make_codec", call=True) is codec


@pytest.mark.parametrize("name", ["named-app:codec", "named-app:opening"])
def test_a_callable_codec_or_context_manager_is_not_called(name):
    assert import_object(name, call=True) is import_object(name)


@pytest.mark.parametrize("name", ["named-app", "named-app:", ":codec"])
def test_half_a_name_is_refused(name):
    with pytest.raises(ValueError, match="is not module:attribute"):
        import_object(name)
