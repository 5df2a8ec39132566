"""Programs in which one statement makes the difference between a finding and none."""

from unittest.mock import patch

import pytest

from checked_shop import codes, write_shop
from durable_console._check.rules import changing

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


@pytest.mark.parametrize(
    ("loop", "found"),
    [
        ("for item in ITEMS: print(item); STEP", []),
        ("for item in ITEMS: prices[item] = STEP", []),
        ("prices = {item: STEP for item in ITEMS}", []),
        ("for item in ITEMS: prices['last'] = STEP", ["DUR103"]),
        ("for number, item in enumerate(ITEMS): prices[number] = STEP", ["DUR103"]),
        ("prices = [STEP for item in ITEMS]", ["DUR103"]),
    ],
)
def test_a_loop_over_a_set_keeps_its_results(tmp_path, loop, found):
    loop = loop.replace("ITEMS", "set(items)").replace("STEP", "await run.step(item, quote, item)")
    body = f"""
        prices = {{}}
        {loop}
    """
    assert codes(write_shop(tmp_path, body)) == found


@pytest.mark.parametrize(
    ("early", "late", "found"),
    [
        ("return", "pass", []),
        ("return price", "return price", []),
        ("return price", "pass", ["DUR101"]),
        ("return price", "return 0", ["DUR101"]),
    ],
)
def test_a_workflow_returns_early_unless_it_was_slow(tmp_path, early, late, found):
    body = f"""
        price = await run.step("quote", quote)
        if time.monotonic() < 5:
            {early}
        print("slow")
        {late}
    """
    assert codes(write_shop(tmp_path, body)) == found


def test_a_helper_is_read_once_for_a_time_that_it_gets_often(tmp_path):
    body = f"""
        def third(run: Run, began): {"print(began); " * 20}
        def second(run: Run, began): {"third(run, began); " * 20}
        def first(run: Run, began): {"second(run, began); " * 20}
        began = time.monotonic()
        {"first(run, began); " * 20}
    """
    with patch.object(changing, "_Uses", wraps=changing._Uses) as followed:
        assert codes(write_shop(tmp_path, body)) == []
    assert 3 < followed.call_count < 10


def test_a_result_has_a_no_break_space_in_the_braces_of_an_f_string(tmp_path):
    body = """
        price = await run.step("quote", quote)
        if time.monotonic() < 5:
            return f"{price.replace('\N{NO-BREAK SPACE}', '')}"
    """
    assert codes(write_shop(tmp_path, body)) == ["DUR101"]


@pytest.mark.parametrize(
    ("before", "given", "count"),
    [
        ("", "random.sample(items, 3)", 1),
        ("", "sorted(random.choices(items, k=3))", 1),
        ("", "[one.upper() for one in random.sample(items, 3)]", 1),
        ("", "items + [*random.sample(items, 3)]", 1),
        ("", "list(enumerate(draw())) if items else []", 1),
        ("mine = random.sample(items, 3)", "mine", 1),
        ("mine = random.sample(items, 3); mine.sort()", "mine", 1),
        ("random.shuffle(mine)", "mine", 1),
        ("random.shuffle(mine)", "sorted(mine[:3])", 1),
        ("await quote_all(random.sample(items, 3))", "mine", 1),
        ("", "random.SystemRandom().sample(items, 3)", 1),
        ("chance = random.SystemRandom(); chance.shuffle(mine)", "mine", 1),
        ("", "zip(items, random.sample(items, len(items)))", 1),
        ("", "zip(random.choices(items, k=3), random.choices('AB', k=3))", 2),
        ("", "list(zip(items, random.choices('AB', k=len(items))))", 0),
        ("groups = random.choices('AB', k=len(items))", "zip(groups, items)", 0),
        ("random.shuffle(mine)", "sorted(mine)", 0),
        ("random.seed(run.workflow)", "random.sample(items, 3)", 0),
        ("mine = draw(); mine = await run.step('keep', list, mine)", "mine", 0),
        ("", "await run.step('draw', draw)", 0),
        ("", "random.Random(run.workflow).sample(items, 3)", 0),
        ("", "[random.sample(items, 3) for _ in items]", 0),
        ("", "map(draw, [1, 2])", 0),
        ("", "[f'{one} at {time.time()}' for one in items]", 0),
    ],
)
def test_the_items_of_a_fan_out_are_drawn(tmp_path, before, given, count):
    body = f"""
        def draw(size=3) -> list[str]:
            return sorted(random.sample(items, size))
        async def quote_all(some):
            await run.each("quote", quote, some)
        mine = list(items)
        {before}
        await run.children("inspect", inspection, {given})
    """
    assert codes(write_shop(tmp_path, body)) == ["DUR101"] * count


@pytest.mark.parametrize(
    ("line", "caught", "count"),
    [
        ("logging.info('quoted %s', price, extra={'id': run.workflow})", "SoldOut", 1),
        ("logging.getLogger('shop').warning(f'quoted {price!r}')", "ValueError", 1),
        ("app.logger.info('quoted', price=price)", "SoldOut", 1),
        ("logging.info('%d', len(items))", "ValueError", 1),
        ("logging.info('%d', len(price))", "TypeError", 0),
        ("logging.info(f'{price:.2f}')", "ValueError", 0),
        ("logging.info('%d' % price)", "TypeError", 0),
        ("logging.info('%d', int(price))", "ValueError", 0),
        ("logging.info(price['net'])", "KeyError", 0),
        ("logging.info(price.net)", "AttributeError", 0),
        ("print(price, file=report)", "OSError", 0),
        ("size = math.log(price)", "ValueError", 0),
        ("catalog.info(price)", "SoldOut", 0),
    ],
)
def test_a_handler_may_be_meant_for_a_log_line(tmp_path, line, caught, count):
    body = f"""
        import logging, math
        try:
            price = await run.step("quote", quote, "van", retry=ONCE)
            {line}
        except {caught}:
            await run.step("refund", refund)
    """
    assert codes(write_shop(tmp_path, body)) == ["DUR303"] * count


@pytest.mark.parametrize(
    ("handler", "after", "found"),
    [
        ('await run.step("remind", ship)', "", ["DUR202"]),
        ('await run.awaiting("go ahead", bool)', "", ["DUR202"]),
        ('await run.step("remind", ship); continue', "break", ["DUR202"]),
        ('await run.step(f"remind {len(items)}", ship)', "", []),
        ('await run.step("remind", ship); raise', "", []),
        ('await run.step("remind", ship)', "break", []),
        ('await run.step("remind", ship); is_late = True', "", []),
        ('if not items: await run.step("remind", ship)', "", []),
    ],
)
def test_a_loop_makes_a_call_after_each_timeout(tmp_path, handler, after, found):
    body = f"""
        is_late = False
        while not is_late:
            try:
                await asyncio.wait_for(run.awaiting("paid", bool), 60)
                return
            except TimeoutError:
                {handler}
            {after}
    """
    assert codes(write_shop(tmp_path, body)) == found


@pytest.mark.parametrize(
    ("loop", "first", "after", "found"),
    [
        ("while not done", "done, why = True, 'late'", "", []),
        ("while not state.done", "state.done = True", "", []),
        ("while items", "items.clear()", "", []),
        ("for item in items", "done = True", "if done: break", []),
        ("for item in items", "if done: continue", "done = True", []),
        ("for number in range(2)", "if number: raise", "", []),
        ("for number in range(5)", "if number == 4: raise", "", ["DUR202"]),
        ("while number < 5", "number = number + 1", "", ["DUR202"]),
        ("for item in items", "done = True", "", ["DUR202"]),
    ],
)
def test_a_handler_may_make_its_call_in_one_round_only(tmp_path, loop, first, after, found):
    body = f"""
        {loop}:
            try:
                return await asyncio.wait_for(run.awaiting("paid", bool), 60)
            except TimeoutError:
                {first}
                await run.step("remind", ship)
            {after}
    """
    assert codes(write_shop(tmp_path, body)) == found
