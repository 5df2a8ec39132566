"""A lazy import that fails in an annotation counts as an undefined name, as a stub's does."""

from dataclasses import dataclass
lazy from ipaddress import NoSuchAddress
lazy from pathlib import PurePosixPath

import pytest
lazy import absent_stubs
lazy from absent_stubs import Bucket

from durable_conformance.memory import MemoryDurable
from durable_core.errors import Misconfigured
from durable_core.parsing import parsed
from durable_flow import BlockingClient, Finished, Run, Worker, workflow

client = BlockingClient("sqlite:///unused.db")

type Target = Bucket | None


@client.job(name="upload")
def upload(
    name: str,
    bucket: Bucket | None = None,
    bare: Bucket = None,
    dotted: absent_stubs.Bucket = None,
    quoted: "Bucket | None" = None,
    alias: Target = None,
    member: NoSuchAddress | None = None,
) -> str:
    return name


@dataclass
class Upload:
    bucket: Bucket


async def test_twin_a_lazy_import_that_works_is_the_type():
    @workflow
    async def scan(run: Run, path: PurePosixPath) -> str:
        return path.suffix

    store = MemoryDurable()
    await scan.start(store, 1, PurePosixPath("a.pdf"))
    await Worker(store).settle([scan])
    assert await scan.result(store, 1) == Finished(".pdf")


async def test_a_job_runs_without_such_an_argument(caplog):
    store = MemoryDurable()
    await upload.workflow.start(store, 1, {"name": "a"})
    await Worker(store).settle([upload])
    assert await upload.workflow.result(store, 1) == Finished("a")
    assert "'bucket' of job upload cannot be used: a lazy import has failed" in caplog.text


@pytest.mark.parametrize("name", ["bucket", "bare", "dotted", "quoted", "alias"])
async def test_such_an_argument_is_refused(name: str):
    with pytest.raises(Misconfigured, match="absent_stubs"):
        await upload.workflow.start(MemoryDurable(), 1, {"name": "a", name: 1})


def test_a_class_with_such_a_field_is_refused():
    with pytest.raises(Misconfigured, match=r"fields of Upload .*absent_stubs"):
        parsed("w", "input", Upload, {"bucket": 1})


async def test_a_workflow_runs_with_such_a_parameter_in_a_step():
    def name_of(bucket: Bucket | None) -> str:
        return "none"

    @workflow
    async def store_file(run: Run) -> str:
        return await run.step("name", name_of, None)

    store = MemoryDurable()
    await store_file.start(store, 1)
    await Worker(store).settle([store_file])
    assert await store_file.result(store, 1) == Finished("none")
