"""Classes and instances that a plan has to leave to the general path, each for one reason.

Each case returns a declared type and a value.
"""

import dataclasses
from decimal import Decimal
from typing import Annotated

import pydantic
from near_misses import CONFIGS, DATACLASS_CODE, FIELD_OPTIONS, MODEL_CODE

SPECIAL_CLASSES = []


def case(function):
    SPECIAL_CLASSES.append(function)
    return function


def _add_case(name, kind, **fields):
    def make():
        is_model = issubclass(kind, pydantic.BaseModel)
        return kind, kind.model_construct(**fields) if is_model else kind(**fields)

    make.__name__ = name
    case(make)


def _model(**namespace):
    annotations = {"z": str, "count": int}
    namespace |= {"__module__": __name__, "__annotations__": annotations}
    return type("Model", (pydantic.BaseModel,), namespace)


for code in DATACLASS_CODE:
    data = dataclasses.make_dataclass("Data", [("z", object)], namespace=code)
    _add_case(f"dataclass with {', '.join(code)}", data, z="tea")
for code in MODEL_CODE:
    _add_case(f"model with {', '.join(code)}", _model(**code), z="tea", count=1)
for config in CONFIGS:
    _add_case(f"config {', '.join(config)}", _model(model_config=config), z="tea", count=1)
for options in FIELD_OPTIONS:
    _add_case(f"field {', '.join(options)}", _model(z=pydantic.Field(**options)), z="tea", count=1)


@case
def own_constructor():
    @dataclasses.dataclass
    class Data:
        total: int

        def __init__(self, total):
            self.total = total + 20

    return Data, Data(100)


@case
def own_constructor_of_a_model():
    class Model(pydantic.BaseModel):
        total: int

        def __init__(self, total):
            super().__init__(total=total + 20)

    return Model, Model(100)


@case
def field_outside_the_constructor():
    @dataclasses.dataclass
    class Data:
        number: int = dataclasses.field(init=False, default=1)

    return Data, Data()


@case
def init_variable():
    return (data := dataclasses.make_dataclass("Data", [("z", dataclasses.InitVar[int])])), data(1)


@case
def descriptor():
    class Taxed:
        def __get__(self, instance, _owner):
            return 0 if instance is None else vars(instance)["total"]

        def __set__(self, instance, total):
            vars(instance)["total"] = total + 20

    return (data := dataclasses.make_dataclass("Data", [("total", int, Taxed())])), data(100)


@case
def base_that_is_no_dataclass():
    @dataclasses.dataclass
    class Data(dict):
        z: int

    value = Data(1)
    value["more"] = 2
    return list[Data], [value]


@case
def subclass_of_a_dataclass():
    base = dataclasses.make_dataclass("Animal", [("name", str)])
    return base, dataclasses.make_dataclass("Dog", [("breed", str)], bases=(base,))("Rex", "collie")


@case
def subclass_of_a_model():
    base = pydantic.create_model("Animal", name=(str, ...))
    return base, pydantic.create_model("Dog", __base__=base)(name="Rex")


@case
def pydantic_dataclass():
    @pydantic.dataclasses.dataclass
    class Data:
        count: int = pydantic.Field(gt=0)

    value = Data(1)
    value.count = 0
    return Data, value


@case
def secret():
    model = pydantic.create_model("Account", code=(pydantic.SecretStr, ...))
    return list[model], [model(code="1234")]


@case
def extra_field_of_one_instance():
    value = _model()(z="tea", count=1)
    object.__setattr__(value, "__pydantic_extra__", {"more": 1})
    return type(value), value


@case
def deleted_field_of_a_model():
    value = _model()(z="tea", count=1)
    del value.z
    type(value).z = "tea"
    return type(value), value


@case
def unset_field_with_a_default_of_another_type():
    model = pydantic.create_model("Model", total=(Decimal, "1"))
    value = model(total=1)
    value.model_fields_set.clear()
    return model, value


@case
def limit_on_the_keys_of_a_dict():
    code = Annotated[str, pydantic.Field(min_length=3)]
    model = pydantic.create_model("Model", rates=(dict[code, int], ...))
    return model, model.model_construct(rates={"x": 1})


@case
def default_of_none_for_an_int():
    model = pydantic.create_model("Model", count=(int, None))
    return model, model(count=1)
