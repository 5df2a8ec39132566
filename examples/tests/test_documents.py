"""The document service: each workflow with a crash after every record, and the whole of it by its
requests.
"""

import time
from collections.abc import Iterator
from uuid import uuid4

import pytest
from fastapi.testclient import TestClient

from durable_conformance.testing import crash_everywhere
from examples.documents import services
from examples.documents.service import app
from examples.documents.workflows import Document, document, nightly


@pytest.mark.slow
@pytest.mark.parametrize(("approved", "state"), [(True, "published"), (False, "rejected")])
async def test_a_document_survives_crashes(approved: bool, state: str) -> None:
    survived = await crash_everywhere(
        document,
        {"approved": approved},
        value=Document(title="Thesis", pages=4),
        ignore=[services.hung_up],
    )
    assert (survived.value.state, survived.value.words) == (state, 406)


async def test_the_report_survives_crashes() -> None:
    await crash_everywhere(nightly, value="2026-10-23T03:00:00+02:00")


@pytest.fixture(
    params=[
        "sqlite",
        *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("postgres", "redis")),
    ]
)
def client(
    request: pytest.FixtureRequest, store: str, monkeypatch: pytest.MonkeyPatch
) -> Iterator[TestClient]:
    """The service, on a store of its own."""
    match request.param:
        case "postgres":
            store = request.getfixturevalue("postgres_database")
        case "redis":
            store = request.getfixturevalue("own_redis").url
        case _:
            pass
    monkeypatch.setenv("DURABLE_URL", store)
    with TestClient(app) as client:
        yield client


def until(client: TestClient, path: str, state: str) -> str:
    """Waits until a document is in a state, and returns all that the service says of it."""
    while f'"state":"{state}"' not in (said := client.get(path).text):
        time.sleep(0.01)
    return said


@pytest.mark.slow
def test_a_document_is_approved_and_another_one_cancelled(client: TestClient) -> None:
    numbers = [uuid4(), uuid4()]
    for number in numbers * 2:
        submitted = client.post(f"/documents?number={number}", json={"title": "Thesis", "pages": 4})
        assert submitted.json() == str(number)
    first, second = (f"/documents/{number}" for number in numbers)
    # it is not asked for yet
    while client.post(f"{first}/approval", params={"approved": True}).status_code == 409:
        time.sleep(0.01)
    assert '"words":406' in until(client, first, "published")
    assert client.post(f"{first}/approval", params={"approved": True}).json() is True
    assert client.post(f"{second}/cancellation").status_code == 200
    assert "cancelled by the user" in until(client, second, "cancelled")
    assert client.post(f"{second}/cancellation").status_code == 200
    assert client.post(f"{second}/approval", params={"approved": True}).status_code == 409
    assert "cannot be cancelled: its state is finished" in client.post(f"{first}/cancellation").text
    assert client.get("/documents/unknown").status_code == 404
    assert {f"/documents/{number}" for number in client.get("/documents").json()} == {first, second}
