"""What the variants share: how they are timed, and the ORM transaction."""

import time
from collections.abc import Awaitable, Callable

from sqlalchemy import Engine, create_engine, make_url, orm

# makes so many calls, one after another, and returns the seconds that they took
type Variant = Callable[[int], Awaitable[float]]


def timed(count: int, call: Callable[[int], object]) -> float:
    began = time.perf_counter()
    for number in range(count):
        call(number)
    return time.perf_counter() - began


async def timed_async(count: int, call: Callable[[int], Awaitable[object]]) -> float:
    began = time.perf_counter()
    for number in range(count):
        await call(number)
    return time.perf_counter() - began


class Base(orm.DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    credit: orm.Mapped[int]


def create_account(url: str) -> Engine:
    """Creates the table and its only row, and returns the application's engine."""
    engine = create_engine(make_url(url).set(drivername="postgresql+psycopg"))
    Base.metadata.create_all(engine)
    with orm.Session(engine) as session, session.begin():
        session.add(Account(id=1, credit=0))
    return engine


def add_credit(session: orm.Session) -> int:
    """One SELECT and one UPDATE."""
    account = session.get_one(Account, 1)
    account.credit += 1
    return account.credit


def credit(engine: Engine) -> int:
    """Returns how many calls of `add_credit` were committed."""
    with orm.Session(engine) as session:
        return session.get_one(Account, 1).credit
