"""The log of the store in "Writing a store", after a write that was cut off."""

import pytest
from folder_store import FolderCheckpointer

W = "order/1"


@pytest.fixture
async def log(tmp_path):
    for key in ("a", "b"):
        await FolderCheckpointer(tmp_path).supply(W, key, 1)
    (path,) = tmp_path.rglob("*.jsonl")
    return path


async def test_half_a_line_after_the_commit_is_ignored(tmp_path, log):
    log.write_bytes(log.read_bytes() + b'["torn", {"enc')
    await FolderCheckpointer(tmp_path).supply(W, "c", 1)
    assert list(await FolderCheckpointer(tmp_path).load(W)) == ["a", "b", "c"]


async def test_a_log_that_has_lost_a_record_is_refused(tmp_path, log):
    log.write_bytes(log.read_bytes().splitlines(keepends=True)[0])
    with pytest.raises(OSError, match="has lost records"):
        await FolderCheckpointer(tmp_path).load(W)


async def test_a_repeated_discard_removes_the_log_that_a_kill_has_left(tmp_path, log):
    lines = log.read_bytes()
    await FolderCheckpointer(tmp_path).discard(W)
    log.write_bytes(lines)
    await FolderCheckpointer(tmp_path).discard(W)
    assert not log.exists()
