"""Programs in which one statement makes the difference between a finding and none."""

import pytest

from checked_shop import codes, write_shop

LOGGED = "print(value)"
RECORDED = 'await run.step("quote", quote, value)'
USES = [(LOGGED, []), (RECORDED, ["DUR101"])]


@pytest.mark.parametrize(("use", "found"), USES)
@pytest.mark.parametrize("result", ['f"since {began}"', "run.workflow, began"])
def test_a_helper_hands_a_time_back(tmp_path, result, use, found):
    body = f"""
        def line(run: Run, began):
            return {result}
        began = time.monotonic()
        await run.step("book", book, line(run, 0))
        value = line(run, began)
        {use}
    """
    assert codes(write_shop(tmp_path, body)) == found


@pytest.mark.parametrize(("use", "found"), USES)
def test_a_duration_is_returned_through_two_helpers(tmp_path, use, found):
    body = f"""
        async def timed():
            began = time.monotonic()
            await run.step("ship", ship)
            return time.monotonic() - began
        async def outer():
            return await timed()
        value = await outer()
        {use}
    """
    assert codes(write_shop(tmp_path, body)) == found


@pytest.mark.parametrize(
    ("skipped", "use", "count"),
    [
        ('print("slow")', LOGGED, 0),
        ('return "slow"', LOGGED, 0),
        ('return "slow"', f"if value: {RECORDED}", 2),
        ('await run.step("refund", refund)', LOGGED, 2),
        ("raise SoldOut", LOGGED, 2),
    ],
)
def test_a_duration_makes_a_helper_return_early(tmp_path, skipped, use, count):
    body = f"""
        async def report(run: Run, began):
            took = time.monotonic() - began
            if took < 1:
                return
            {skipped}
        began = time.monotonic()
        await run.step("ship", ship)
        value = await report(run, began)
        {use}
    """
    assert codes(write_shop(tmp_path, body)) == ["DUR101"] * count


@pytest.mark.parametrize(("use", "found"), USES)
def test_the_clock_ends_a_loop_in_a_helper(tmp_path, use, found):
    body = f"""
        async def poll(run: Run):
            for value in items:
                if value == "van":
                    {use}
                if time.time() > 5:
                    return
        await poll(run)
    """
    assert codes(write_shop(tmp_path, body)) == found


@pytest.mark.parametrize(("before", "tried"), [(LOGGED, RECORDED), (RECORDED, LOGGED)])
@pytest.mark.parametrize(
    ("clause", "found"),
    [
        ("finally: break", []),
        ("finally: print(value)", ["DUR202"]),
        ("else: raise SoldOut", []),
        ("else: print(value)", ["DUR202"]),
    ],
)
def test_the_last_clause_of_a_try_leaves_a_loop(tmp_path, before, tried, clause, found):
    body = f"""
        for value in items:
            {before}
            try: {tried}
            except SoldOut: return
            {clause}
    """
    assert codes(write_shop(tmp_path, body)) == found
