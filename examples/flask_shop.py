"""Orders in Flask and SQLAlchemy: `python -m examples.flask_shop`."""

import os
import threading

from flask import Flask, abort, request
from sqlalchemy import create_engine, orm, select

from durable_flow import BlockingClient, BlockingRun, NotAsked, Retry, worker, workflow
from durable_flow.sqlalchemy import transactional

URL = os.environ.get("DATABASE_URL", "sqlite:///flask_shop.db")
engine = create_engine(URL)
Session = orm.sessionmaker(engine)
client = BlockingClient(URL)
app = Flask(__name__)


class Base(orm.DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    request_id: orm.Mapped[str] = orm.mapped_column(unique=True)  # stops a concurrent repeat
    item: orm.Mapped[str]
    paid: orm.Mapped[int] = orm.mapped_column(default=0)


@transactional(Session)
def book_payment(session: orm.Session, order: int, cents: int) -> None:
    session.get_one(Order, order).paid += cents  # exactly once


def ship(order: int) -> None:
    print(f"order {order} shipped", flush=True)


@workflow(retry=Retry())
def fulfil(run: BlockingRun, order: int) -> None:
    cents = run.awaiting("payment", int)
    run.step("book", book_payment, order, cents)
    run.step("ship", ship, order)


@app.post("/orders")
def place_order() -> dict[str, int]:
    request_id = request.form["request_id"]  # which the client makes up for each order
    with Session.begin() as session:  # the row and its workflow are one commit
        if order := session.scalar(select(Order).filter_by(request_id=request_id)):
            return {"id": order.id}
        session.add(order := Order(request_id=request_id, item=request.form["item"]))
        session.flush()
        client.joined(session).start(fulfil, order.id, order.id)
        return {"id": order.id}


@app.post("/orders/<int:order>/payment")
def pay(order: int) -> dict[str, int]:
    try:
        client.signal(fulfil, order, "payment", int(request.form["cents"]))
    except NotAsked:
        abort(409, "the order is unknown or closed")
    return {"id": order}


@app.get("/orders/<int:order>")
def show_order(order: int) -> dict[str, int]:
    with Session() as session:
        return {"paid": session.get_one(Order, order).paid}


Base.metadata.create_all(engine)
engine.dispose()  # no connection may cross the fork of `gunicorn --preload`
client.connect()
if __name__ == "__main__":
    threading.Thread(target=app.run, args=(None, os.environ.get("PORT")), daemon=True).start()
    worker.run(["__main__"], store=URL)
