"""Values as applications pass them, in any size."""

import json
import math
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from enum import Enum
from functools import cached_property
from typing import Annotated, Any, Literal

from pydantic import BaseModel, Field, TypeAdapter, field_validator

SAMPLE = 300  # items, from which the size of one is estimated


@dataclass
class Reading:
    sensor: str
    number: int
    value: float
    is_valid: bool


class Word(BaseModel):
    text: str
    start: float
    end: float
    speaker: int


class State(Enum):
    OPEN = "open"
    PAID = "paid"


class Line(BaseModel):
    sku: str
    count: int
    price: Decimal


class Order(BaseModel):
    number: int
    state: State
    placed: datetime
    lines: list[Line]
    note: str | None = None


class Product(BaseModel):
    name: str = Field(min_length=1)
    stock: int = Field(ge=0)
    rating: float = Field(ge=0, le=5)


class Contact(BaseModel):
    full_name: str = Field(alias="fullName")
    email: str

    @field_validator("email")
    @classmethod
    def in_lower_case(cls, email: str) -> str:
        return email.lower()


class Question(BaseModel):
    role: Literal["user"] = "user"
    content: str


class Answer(BaseModel):
    role: Literal["assistant"] = "assistant"
    content: str
    tokens: int


class Lookup(BaseModel):
    role: Literal["lookup"] = "lookup"
    name: str
    arguments: dict[str, Any]


Message = Annotated[Question | Answer | Lookup, Field(discriminator="role")]


def row(n: int) -> dict[str, object]:
    return {"id": n, "name": f"customer {n}", "score": n / 8, "active": n % 2 == 0, "team": None}


def ticket(n: int) -> dict[str, object]:
    return {
        "id": n,
        "title": f"Ticket {n} from the café",
        "author": {"login": f"user{n}", "url": f"https://example.com/users/{n}", "admin": False},
        "labels": [{"name": "bug", "color": "d73a4a"}, {"name": f"area {n % 9}", "color": None}],
        "watchers": [n, n + 1, n + 2],
    }


def order(n: int) -> Order:
    lines = [Line(sku=f"A-{n}-{i}", count=i + 1, price=Decimal("12.50") + i) for i in range(3)]
    placed = datetime(2026, 1, 1, tzinfo=UTC) + timedelta(minutes=n)
    return Order(number=n, state=State.PAID if n % 2 else State.OPEN, placed=placed, lines=lines)


def message(n: int) -> Message:
    if n % 3 == 0:
        return Question(content=f"Where is order {n}? " * 6)
    if n % 3 == 1:
        return Lookup(name="find", arguments={"order": n, "fields": ["state", "carrier"]})
    return Answer(content=f"Order {n} left the warehouse today. " * 12, tokens=n)


def reading(n: int) -> Reading:
    return Reading(f"hall {n}", n, n / 8, is_valid=True)


def word(n: int) -> Word:
    return Word(text=f"word {n}", start=n / 4, end=n / 4 + 0.25, speaker=n % 3)


def product(n: int) -> Product:
    return Product(name=f"product number {n}", stock=n, rating=n % 10 / 2)


def contact(n: int) -> Contact:
    return Contact(fullName=f"Customer {n}", email=f"User{n}@example.com")


def reply(count: int) -> object:
    return {"total": count, "items": [ticket(n) for n in range(count)]}


def listed(make_item: Callable[[int], object]) -> Callable[[int], object]:
    return lambda count: [make_item(n) for n in range(count)]


@dataclass
class Shape:
    name: str
    declared: type[object]
    make: Callable[[int], object]  # takes the number of items
    is_json: bool = False

    @cached_property
    def adapter(self) -> TypeAdapter[object]:
        return TypeAdapter(self.declared)

    def value_of(self, size: int) -> object:
        """Returns a value whose JSON has about so many bytes."""
        sample = self.adapter.dump_json(self.make(SAMPLE))
        return self.make(max(1, size * SAMPLE // len(sample)))

    def floor(self, value: object) -> object:
        """Makes one round trip through `json` or pydantic."""
        if self.is_json:
            return json.loads(json.dumps(value))
        return self.adapter.validate_json(self.adapter.dump_json(value, by_alias=True))


SHAPES = [
    Shape("floats", list[float], listed(math.sin), is_json=True),
    Shape("dicts", list[dict[str, Any]], listed(row), is_json=True),
    Shape("API reply", dict[str, Any], reply, is_json=True),
    Shape("dataclasses", list[Reading], listed(reading)),
    Shape("flat models", list[Word], listed(word)),
    Shape("nested models", list[Order], listed(order)),
    Shape("models with limits", list[Product], listed(product)),
    Shape("chat history", list[Message], listed(message)),
    Shape("models with a validator and an alias", list[Contact], listed(contact)),
]
