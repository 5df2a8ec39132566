"""The elements that stand inside a sentence: links, states and times."""

from datetime import datetime
from urllib.parse import quote

from markupsafe import Markup

from durable_console._service.text.formatting import (
    at,
    distance,
    exact,
    relative,
    short_id,
    shortened,
)
from durable_console._web.pages import breakable, page_of_name, plain, visible

_SYMBOLS = {
    "deleted": "cancelled",
    "cancelling": "cancelled",
    "idle": "sleeping",
    "held": "retrying",
}


def span(style: str, content: str) -> Markup:
    """Returns text with a CSS class."""
    return Markup('<span class="{}">{}</span>').format(style, content)


def clipped(text: str, most: int) -> Markup:
    """Returns at most so many characters of a text from the store."""
    return visible(shortened(text, most))


def badge(state: str, number: int = 1) -> Markup:
    """Returns a state with its symbol. It has no colour if the `number` in that state is 0."""
    name = _SYMBOLS.get(state, state)
    symbol = Markup('<svg class="symbol" aria-hidden="true"><use href="#{}"/></svg>').format(name)
    return span(f"state {state}" if number else "state", symbol + state)


def link(workflow: str, most: int = 64) -> Markup:
    """Returns a link to the page of a run."""
    return _id_link(f"workflow?id={quote(workflow)}", workflow, most)


def name_link(name: str, most: int = 64) -> Markup:
    """Returns a link to the runs of a job or workflow."""
    return _id_link(page_of_name(name), name, most)


def _id_link(address: str, text: str, most: int) -> Markup:
    title = Markup(' title="{}"').format(plain(text)) if len(text) > most else ""
    label = breakable(short_id(text, most))
    return Markup('<a href="{}"{}><bdi class="id">{}</bdi></a>').format(address, title, label)


def ago(moment: datetime | None, now: datetime) -> Markup:
    """Returns "5 min ago" or "in 3 h", which the page's script keeps current."""
    if moment is None:
        return Markup()
    element = Markup('<time datetime="{}" title="{}">{}</time>')
    return element.format(moment.isoformat(), exact(moment), relative(moment, now))


def age(moment: datetime | None, now: datetime) -> Markup:
    """Returns "5 min", which the page's script keeps current."""
    if moment is None:
        return Markup()
    element = Markup('<time datetime="{}" title="since {}" data-since>{}</time>')
    return element.format(moment.isoformat(), exact(moment), distance(now - moment))


def until(moment: datetime, now: datetime) -> Markup:
    """Returns "until 14:05"."""
    element = Markup('until <time datetime="{}" title="{}" data-at>{}</time>')
    return element.format(moment.isoformat(), exact(moment), at(moment, now))
