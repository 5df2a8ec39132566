"""What `--delay` says of a text that it cannot read."""


async def test_an_ambiguous_delay_is_explained_once(desk):
    said = await desk.cli("start", "order/1", "--delay", "6M")
    assert said.count("is ambiguous") == 1
