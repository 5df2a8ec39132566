"""Each sender in the docs or an example has a test with repeats, or says that it suits a button."""

import ast
import re
from textwrap import dedent

from examples.tests.pages import GUIDE

ROOT = GUIDE.parents[1]
PAGES = ("README.md", "docs/**/*.md", "docs/llms.txt", "examples/**/*.md", "packages/**/README.md")
SENDS = re.compile(
    r"\.(start|start_many|start_next|signal|answer|send|ask|cancel|a?delay)\(\s*[^)\s]"
)
# These serve no request: they are scripts and tests, and a job that commits exactly once.
NO_HANDLERS = re.compile(r"main|scenario|late_confirmation|test_\w+|\w+Test|rename")

# The senders of each source, under the file whose tests repeat their requests.
TESTED = {
    "test_guide_repeats.py": {
        "messages.md": "decide rent_paid add_item add_row document_changed",
        "cancellation.md": "cancel_order",
        "runs.md": "place_order",
        "exactly-once.md": "place_order",
        "growing.md": "bill on_payment",
        "starting.md": "place_order import_orders approve_deploy",
        "synchronous.md": "register",
    },
    "test_guide_first_chapters.py": {"04-jobs.md": "<script>", "06-waiting.md": "decide"},
    "test_guide_later_chapters.py": {
        "08-payments.md": "cancel_order",
        "09-entities.md": "spend pay give_back credit_order",
    },
    "test_guide_sagas.py": {"sagas.md": "may_hand_over"},
    "test_guide_production.py": {"11-production.md": "place"},
    "test_guide_handing_over.py": {"steps.md": "hand_over"},
    "test_guide_entities.py": {
        "entities.md": "pay_out refund take_back",
        "versioning.md": "migrate",
    },
    "test_guide_applications.py": {
        "agents.md": "approve",
        "sqlalchemy.md": "signup",
    },
    "test_orm_guides.py": {"jobs.md": "on_invoice_due on_change collect_all"},
    "test_subscriptions.py": {"service.py": "click webhook"},
    "test_agent.py": {"web.py": "site"},
    "test_example_repeats.py": {
        "service.py": "submit approve stop",
        "flask_shop.py": "place_order pay",
        "urls.py": "paid",
    },
}


def sources():
    for page in [page for pattern in PAGES for page in ROOT.glob(pattern)]:
        # Unlike `blocks_of`, this also finds the blocks in lists and tabs.
        for block in re.findall(r"```python[^\n]*\n(.*?)```", page.read_text(), re.DOTALL):
            yield page.name, dedent(block)
    for file in ROOT.glob("examples/**/*.py"):
        if file.parent.name not in ("tests", "payments"):  # the payments demo audits itself
            yield file.name, file.read_text()


def senders_in(code):
    if not SENDS.search(code):
        return
    for node in ast.parse(code).body:
        name = getattr(node, "name", "<script>")
        text = ast.get_source_segment(code, node)
        is_excused = NO_HANDLERS.fullmatch(name) or "only for a button" in text.lower()
        if SENDS.search(text) and not is_excused:
            yield name


def test_each_sender_is_tested_with_repeats_or_is_only_for_a_button():
    found = {(source, name) for source, code in sources() for name in senders_in(code)}
    tested = {
        (source, name)
        for by_source in TESTED.values()
        for source, names in by_source.items()
        for name in names.split()
    }
    assert not found - tested, 'add a test with repeats to TESTED, or say "only for a button"'
    assert not tested - found
