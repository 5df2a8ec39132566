"""A Flask site, which uses the client while it is imported."""

import os
from datetime import timedelta

from flask import Flask, jsonify
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import text

from durable_flow.blocking import BlockingClient

wsgi = Flask(__name__)
wsgi.config["SQLALCHEMY_DATABASE_URI"] = os.environ["DATABASE_URL"]
db = SQLAlchemy(wsgi)
client = BlockingClient(os.environ["DATABASE_URL"])


@wsgi.get("/start/<int:number>")
def start(number):
    return jsonify(client.start(f"order/{number}", number).first)


@wsgi.get("/join/<int:number>")
def join(number):
    db.session.execute(text("INSERT INTO orders VALUES (:number)"), {"number": number})
    client.status("order/0")
    started = client.joined(db.session).start(f"order/{number}", number)
    db.session.commit()
    return jsonify(started.first)


@wsgi.get("/wait/<int:number>")
def wait(number):
    client.start(f"order/{number}", number)
    return jsonify(client.result(f"order/{number}", wait=timedelta(seconds=90)).value)


client.schedule("nightly", "0 3 1 1 *")
client.start("order/0", 0)
