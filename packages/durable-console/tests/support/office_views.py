"""What the pages and the commands show of the store of an `Office`."""

import asyncio
import html
import json
import re
from functools import lru_cache

from click.testing import CliRunner

from asking import ask, console
from durable_console._cli import main

REASONS = "has no worker", "are full", "is paused", "is taken", "knows the name"


async def run_command(line, *store):
    words = line.split() if isinstance(line, str) else line
    printed = await asyncio.to_thread(CliRunner().invoke, main, [*words, *store])
    if "--json" in line:
        return [json.loads(one) for one in printed.stdout.splitlines()]
    return printed.output


@lru_cache(2)  # a new console compiles its templates
def site_of(store):
    return console(store, may_write=True)


async def page_of(store, path):
    page = await ask(site_of(store), f"/{path}")
    assert page.status == 200, page.text
    return page.text.partition("<main")[2]


async def text_of(store, path):
    return " ".join(html.unescape(re.sub("<[^>]*>", "", await page_of(store, path))).split())


async def ids_on(store, path):
    return re.findall(r'href="workflow\?id=([^"]*)"', await page_of(store, path))


async def reasons_of(store, workflow):
    """Returns the reasons that the page and the list of a workflow give. They must agree."""
    name = f"&name={workflow.partition('/')[0]}" if "/" in workflow else ""
    paths = f"workflow?id={workflow}", f"list?prefix={workflow}{name}"
    texts = [await text_of(store, path) for path in paths]
    on_page, in_list = ([reason for reason in REASONS if reason in text] for text in texts)
    assert on_page == in_list
    return on_page


async def numbers_and_lists(store):
    """Returns the ids behind each number of the table by name, which must be as many."""
    found = {}
    links = re.findall(r'href="(list\?name=[^"]*)">(\d+)</a>', await page_of(store, "names"))
    for address, number in links:
        found[html.unescape(address).partition("?")[2]] = ids = await ids_on(
            store, html.unescape(address)
        )
        assert len(ids) == int(number)
    return found
