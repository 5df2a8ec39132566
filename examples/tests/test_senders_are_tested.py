"""Each sender in a guide or an example has a test with repeats, or says that it suits a button."""

import ast
import re

from examples.tests.pages import GUIDE, blocks_of

ROOT = GUIDE.parents[1]
SENDS = re.compile(
    r"\.(start|start_many|start_next|signal|answer|send|ask|cancel|a?delay)\(\s*[^)\s]"
)
# These serve no request: they are scripts and tests, and a job that commits exactly once.
NO_HANDLERS = re.compile(r"main|scenario|late_confirmation|test_\w+|rename")

# The senders of each source, under the file whose tests repeat their requests.
TESTED = {
    "test_guide_repeats.py": {
        "signals.md": "decide payment_webhook decide_request rent_paid",
        "messages.md": "add_item on_single_event on_event keep_receipt book add_row "
        "document_changed",
        "cancellation.md": "cancel_order",
        "runs.md": "place_order",
        "sagas.md": "place_order",
        "starting.md": "place_order import_orders approve_deploy",
        "steps.md": "start_document report_upload",
        "synchronous.md": "register",
    },
    "test_guide_deadlines.py": {"signals.md": "accept_offer open_for_signing"},
    "test_guide_applications.py": {
        "agents.md": "approve",
        "fastapi.md": "place confirm",
        "sqlalchemy.md": "signup",
    },
    "test_guide_sagas.py": {"sagas.md": "start_deposit"},
    "test_guide_frame.py": {"exactly-once.md": "place_order"},
    "test_orm_guides.py": {"jobs.md": "on_invoice_due on_change collect_all"},
    "test_guide_several_stores.py": {"growing.md": "bill on_payment"},
    "test_agent.py": {"web.py": "site"},
    "test_documents.py": {"service.py": "submit approve stop"},
    "test_orm_shops.py": {"flask_shop.py": "place_order pay", "urls.py": "paid"},
}


def sources():
    pages = [*GUIDE.glob("*.md"), ROOT / "README.md", *ROOT.glob("packages/*/README.md")]
    for page in pages:
        for block in blocks_of(page):
            yield page.name, block
    for file in ROOT.glob("examples/**/*.py"):
        if file.parent.name not in ("tests", "payments"):  # the payments demo audits itself
            yield file.name, file.read_text()


def senders_in(code):
    for node in ast.parse(code).body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            text = ast.get_source_segment(code, node)
            is_excused = NO_HANDLERS.fullmatch(node.name) or "only for a button" in text.lower()
            if SENDS.search(text) and not is_excused:
                yield node.name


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
