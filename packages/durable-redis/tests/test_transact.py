# pyright: reportUnknownMemberType=false, reportUnknownLambdaType=false, reportPrivateUsage=false
# redis-py leaves its **kwargs untyped.
"""Effects: what they may return, what they cannot reach, and what is left of one that failed."""

from datetime import timedelta

import pytest
from redis.asyncio import Redis
from redis.exceptions import OutOfMemoryError, ResponseError

from durable_conformance.servers import RedisServer
from durable_core.backend.microseconds import micros_at
from durable_core.contract import Pass, Torn
from durable_core.errors import EffectTorn, Misconfigured, NotEncodable, NotParsed
from durable_redis import LuaEffect, RedisDurable, open

HOUR = timedelta(hours=1)
COUNT = "redis.call('HINCRBY', KEYS[1], 'n', ARGV[1]) return redis.call('HGET', KEYS[1], 'n')"


@pytest.mark.parametrize("start", [99_999_999_999_999, 100_000_000_000_000, 2**53 + 1, 2**62])
async def test_a_number_that_is_read_back_keeps_every_digit(
    durable: RedisDurable, holder: Pass, start: int
) -> None:
    """With the documented form integers come back exact, however large."""
    effect = LuaEffect(COUNT, [durable.hash_key("ledger")], [start])
    assert await durable.checkpointer.transact(holder, "k", effect) == start


@pytest.mark.parametrize(
    "source",
    [
        "return redis.call('HINCRBY', KEYS[1], 'n', 1)",
        "return {1, 2}",
        "return redis.call('HGET', KEYS[1], 'missing')",
        "return redis.status_reply('OK')",
        "return true",
        "return 'OK'",
        "return ''",
        "return '[NaN]'",
        "return '0x10'",
        "return '01'",
        "return 'Infinity'",
        "return '\"open'",
        "return '\"\\255\"'",
        "return '\"a' .. string.char(10) .. 'b\"'",
        "return '[1] 2'",
    ],
)
async def test_what_is_no_encoding_is_refused(
    durable: RedisDurable, holder: Pass, source: str
) -> None:
    """Numbers, tables and what is not JSON are refused; torn where the effect had written,
    else nothing is left.
    """
    effect = LuaEffect(source, [durable.hash_key("n")])
    wrote = "HINCRBY" in source
    with pytest.raises(EffectTorn if wrote else NotEncodable):
        await durable.checkpointer.transact(holder, "k", effect)
    assert ("k" in await durable.checkpointer.load("w")) is wrote


@pytest.mark.parametrize(
    "text",
    [
        "1",
        "-0.5e+3",
        "null",
        "true",
        '"\\u00e9\\"x"',
        "[]",
        "{}",
        '{"a":[1,{"b":"c: d, [e]"}]}',
        " [ 1 , 2 ] ",
        '"é😀"',
    ],
)
async def test_every_json_text_is_taken_as_it_is(
    durable: RedisDurable, holder: Pass, text: str
) -> None:
    """What the effect returned is what load decodes, byte by byte. [CKP-LOAD-CODEC]"""
    import json

    given = await durable.checkpointer.transact(
        holder, "k", LuaEffect("return ARGV[1]", [], [text])
    )
    assert given == json.loads(text)
    assert await durable.checkpointer.load("w") == {"k": given}


async def test_nothing_stands_for_none(durable: RedisDurable, holder: Pass) -> None:
    """An effect that returns nothing records None."""
    assert (
        await durable.checkpointer.transact(
            holder, "k", LuaEffect("redis.call('SET', KEYS[1], 1)", [durable.hash_key("x")])
        )
        is None
    )
    assert await durable.checkpointer.load("w") == {"k": None}


@pytest.mark.parametrize(
    "source",
    [
        "redis.call('SELECT', 5) return '1'",
        "redis.call('select', 5) return '1'",
        "redis.set_repl(0) return '1'",
        "server.set_repl(0) return '1'",
        "server.call('SELECT', 5) return '1'",
        "_G.redis.call('SELECT', 5) return '1'",
        "return loadstring('return redis')().call('SELECT', 5) and '1'",
        "return load(function() return nil end) and '1'",
        "redis.call('FLUSHALL') return '1'",
        "redis.call('SCRIPT', 'FLUSH') return '1'",
        "return getfenv(0) and '1'",
        "return debug.getinfo(1) and '1'",
        "return 1 end do local x = 1",
        "undeclared = 1 return '1'",
    ],
)
async def test_an_effect_reaches_no_further_than_its_keys(
    durable: RedisDurable, holder: Pass, client: Redis, source: str
) -> None:
    """Ways out that were found: other databases, the log, the real `redis`, the text around it.

    Clauses: [CKP-TRANSACT-OWN]
    """
    with pytest.raises(ResponseError):
        await durable.checkpointer.transact(holder, "k", LuaEffect(source))
    assert await durable.checkpointer.load("w") == {}
    assert (await durable.checkpointer.record(holder, "after", 1)).first
    assert await durable.checkpointer.load("w") == {"after": 1}


async def test_an_effect_that_fails_half_way_is_torn(
    durable: RedisDurable, holder: Pass, client: Redis
) -> None:
    """The mark takes key, place and time; nothing repeats the effect, and what it wrote
    stays.

    Clauses: [CKP-TRANSACT-TORN]
    """
    await durable.checkpointer.record(holder, "a", 1)
    source = "redis.call('INCR', KEYS[1]) redis.call('LPUSH', KEYS[1], 'x') return '1'"
    effect = LuaEffect(source, [durable.hash_key("n")])
    with pytest.raises(EffectTorn, match="WRONGTYPE"):
        await durable.checkpointer.transact(holder, "k", effect)
    await durable.checkpointer.record(holder, "b", 2)
    with pytest.raises(EffectTorn):
        await durable.checkpointer.transact(holder, "k", effect)
    with pytest.raises(EffectTorn):
        await durable.arrive("w", "k", 1)
    loaded = await durable.checkpointer.load("w")
    assert list(loaded) == ["a", "k", "b"]
    assert isinstance(loaded["k"], Torn)
    assert await client.get(durable.hash_key("n")) == b"1"
    assert await durable.checkpointer.mend("w", "k", "found") is True
    assert await durable.checkpointer.load("w") == {"a": 1, "k": "found", "b": 2}


async def test_what_python_cannot_read_is_refused_or_mended(
    durable: RedisDurable, holder: Pass, client: Redis
) -> None:
    """A number of 5 000 digits is torn, and so can be mended; so can what another codec has left.

    Clauses: [CKP-TRANSACT-TORN]
    """
    effect = LuaEffect(
        "redis.call('INCR', KEYS[1]) return string.rep('9', 5000)", [durable.hash_key("n")]
    )
    with pytest.raises(EffectTorn):
        await durable.checkpointer.transact(holder, "a", effect)
    await durable.checkpointer.record(holder, "b", 1)
    await client.rpush(durable._layout.names("w")[1].decode(), b"c\0 1   \0not JSON")
    await client.hset(durable._layout.names("w")[0].decode(), "c", "2")
    with pytest.raises(NotParsed, match="'c' of workflow 'w'"):
        await durable.checkpointer.load("w")
    assert [
        await durable.checkpointer.mend("w", key, "found") for key in ("a", "a", "b", "c", "d")
    ] == [
        True,
        True,
        False,
        True,
        False,
    ]
    assert await durable.checkpointer.load("w") == {"a": "found", "b": 1, "c": "found"}


async def test_an_error_before_the_first_write_leaves_nothing(
    durable: RedisDurable, holder: Pass
) -> None:
    """A refused command and a check that failed leave the key free, and the next call runs
    the effect.
    """
    key = durable.hash_key("n")
    for source in (
        "redis.call('LPUSH', KEYS[1]) return '1'",
        "if redis.call('EXISTS', KEYS[1]) == 0 then error('no stock') end",
    ):
        with pytest.raises(ResponseError):
            await durable.checkpointer.transact(holder, "k", LuaEffect(source, [key]))
    assert await durable.checkpointer.transact(holder, "k", LuaEffect("return '1'")) == 1


async def fail_after(durable: RedisDurable, call: str) -> None:
    """Runs a command on a string, a sorted set or a missing key, and then fails."""
    keys = [durable.hash_key(name) for name in ("string", "scores", "missing")]
    fill = "redis.call('SET', KEYS[1], 'ann') redis.call('ZADD', KEYS[2], 5, 'ann')"
    holder = await durable.checkpointer.claim("failing", HOUR, HOUR)
    assert holder is not None
    await durable.checkpointer.transact(holder, "fill", LuaEffect(fill, keys))
    failing = LuaEffect(f"redis.call({call}) return redis.error_reply('taken')", keys)
    await durable.checkpointer.transact(holder, "k", failing)


@pytest.mark.parametrize(
    "call",
    [
        "'SET', KEYS[1], 'bob', 'NX'",
        "'ZADD', KEYS[2], 'GT', 4, 'ann'",
        "'LPOP', KEYS[3]",
        "'SORT', KEYS[2], 'ALPHA'",
        "'PFCOUNT', KEYS[3]",
    ],
)
async def test_a_command_that_changes_nothing_is_no_write(durable: RedisDurable, call: str) -> None:
    """[CKP-TRANSACT-TORN]"""
    with pytest.raises(ResponseError, match="taken"):
        await fail_after(durable, call)
    assert "k" not in await durable.checkpointer.load("failing")


@pytest.mark.parametrize(
    "call", ["'ZADD', KEYS[2], 'GT', 6, 'ann'", "'PUBLISH', KEYS[3], 'booked'"]
)
async def test_a_write_that_replies_zero_is_a_write(durable: RedisDurable, call: str) -> None:
    """[CKP-TRANSACT-TORN]"""
    with pytest.raises(EffectTorn, match="taken"):
        await fail_after(durable, call)


async def test_without_info_each_write_command_is_a_write(
    own_redis: RedisServer, durable: RedisDurable
) -> None:
    """[CKP-TRANSACT-TORN]"""
    own_redis.call("ACL", "SETUSER", "default", "-info")
    with pytest.raises(EffectTorn, match="taken"):
        await fail_after(durable, "'SET', KEYS[1], 'bob'")


async def test_an_effect_takes_more_keys_and_arguments_than_lua_can_unpack(
    durable: RedisDurable, holder: Pass
) -> None:
    numbers = range(1, 8_101)
    keys = [durable.hash_key(str(number)) for number in numbers]
    source = "return cjson.encode({#KEYS, KEYS[1], KEYS[#KEYS], #ARGV, ARGV[1], ARGV[#ARGV]})"
    seen = await durable.checkpointer.transact(holder, "k", LuaEffect(source, keys, numbers))
    assert seen == [8_100, keys[0], keys[-1], 8_100, "1", "8100"]


async def test_an_error_that_was_handled_is_no_failure(durable: RedisDurable, holder: Pass) -> None:
    """A failed command leaves no trace in Redis, so an effect may go on after `pcall`; one that it
    returns is a failure.
    """
    key = durable.hash_key("n")
    handled = "redis.call('SET', KEYS[1], 'x') redis.pcall('INCR', KEYS[1]) return '\"handled\"'"
    assert await durable.checkpointer.transact(holder, "a", LuaEffect(handled, [key])) == "handled"
    with pytest.raises(ResponseError):
        await durable.checkpointer.transact(
            holder, "b", LuaEffect("return redis.pcall('INCR', KEYS[1])", [key])
        )
    assert list(await durable.checkpointer.load("w")) == ["a"]


async def test_what_is_no_effect_is_refused(durable: RedisDurable, holder: Pass) -> None:
    """A callback of another store, a first line of its own, and an argument that has no bytes."""
    with pytest.raises(Misconfigured, match="LuaEffect"):
        await durable.checkpointer.transact(holder, "k", lambda _: None)  # type: ignore[arg-type] # pyright: ignore[reportArgumentType]
    with pytest.raises(Misconfigured, match="#!lua"):
        await durable.checkpointer.transact(holder, "k", LuaEffect("#!lua\nreturn '1'"))
    with pytest.raises(TypeError, match="NoneType"):
        await durable.checkpointer.transact(holder, "k", LuaEffect("return '1'", [], [None]))  # type: ignore[list-item] # pyright: ignore


@pytest.mark.usefixtures("own_redis")
async def test_an_effect_that_needs_a_third_of_a_second_is_a_sign_of_life_when_it_ends(
    durable: RedisDurable, client: Redis
) -> None:
    """The clock is read again after the effect. [CKP-TRANSACT-LIVE]"""
    # TIME stands still in a script until the server counts it as slow
    await client.config_set("busy-reply-threshold", "50")
    window = timedelta(milliseconds=400)
    granted = await durable.checkpointer.claim("w", HOUR, window)
    assert granted is not None
    clock = "local function now() local t = redis.call('TIME') return t[1] * 1000000 + t[2] end "
    busy = clock + "local began = now() while now() - began < 300000 do end return '1'"
    await durable.checkpointer.transact(granted, "k", LuaEffect(busy))
    lapses = await client.hget(_claim(durable), "l")
    assert int(lapses or 0) == micros_at((await durable.checkpointer.history("w"))["k"].at + window)


def _claim(durable: RedisDurable) -> str:
    return durable._layout.names("w")[2].decode()


async def test_at_the_memory_limit_nothing_is_half_written(
    own_redis: RedisServer, namespace: str
) -> None:
    """A script is refused before it starts; finish still works; when memory is there
    again so does the rest.
    """
    async with (
        Redis.from_url(own_redis.url) as client,
        RedisDurable(client, namespace=namespace) as durable,
    ):
        await durable.arrive("w", "input", 1)
        (turn,) = await durable.begin(timedelta(0), HOUR)
        await client.config_set("maxmemory", "1")
        with pytest.raises(OutOfMemoryError):
            await durable.checkpointer.record(turn.holder, "k", 1)
        with pytest.raises(OutOfMemoryError):
            await durable.checkpointer.transact(
                turn.holder, "e", LuaEffect(COUNT, [durable.hash_key("n")], [1])
            )
        assert list(await durable.checkpointer.load("w")) == ["input"]
        assert await durable.renew(turn) is not None
        await durable.fail(turn, "reason", HOUR)
        await client.config_set("maxmemory", "0")
        await durable.scheduler.make_due("w")
        (turn,) = await durable.begin(timedelta(0), HOUR)
        await client.config_set("maxmemory", "1")
        await durable.finish(turn, "done")
        assert await durable.delete("w") == 2
        await client.config_set("maxmemory", "0")
        assert (await durable.arrive("w", "input", 2)).first


async def test_at_the_memory_limit_a_turn_can_pause_or_be_handed_back(
    own_redis: RedisServer, durable: RedisDurable
) -> None:
    """Otherwise its claim would lapse, which counts as a crash of the workflow.

    Clauses: [DUR-PAUSE] [DUR-HAND-BACK]
    """
    for workflow in "abc":
        await durable.arrive(workflow, "input", 1)
    turns = {
        turn.holder.workflow: turn for turn in await durable.begin(timedelta(0), HOUR, limit=3)
    }
    own_redis.call("CONFIG", "SET", "maxmemory", "1")
    await durable.pause(turns["a"], None)
    await durable.pause(turns["b"], turns["b"].holder.at + HOUR)
    await durable.hand_back(turns["c"], timedelta(0))
    own_redis.call("CONFIG", "SET", "maxmemory", "0")
    assert [listed.state for listed in await durable.workflows()] == ["waiting", "sleeping", "due"]


async def test_a_server_that_evicts_is_refused(own_redis: RedisServer, namespace: str) -> None:
    """Any policy but noeviction is refused in words, unless told otherwise; volatile ones
    only with a retention.
    """
    async with Redis.from_url(own_redis.url) as client:
        for policy, retention, refused in (
            ("allkeys-lru", None, True),
            ("volatile-ttl", None, False),
            ("volatile-ttl", HOUR, True),
        ):
            await client.config_set("maxmemory-policy", policy)
            if refused:
                with pytest.raises(Misconfigured, match=policy):
                    await RedisDurable(client, namespace=namespace, retention=retention).prepare()
            await RedisDurable(
                client, namespace=namespace, retention=retention, evictions=refused
            ).prepare()
        own_redis.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        # as managed services do
        own_redis.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "-config")
        with pytest.raises(Misconfigured, match="allkeys-lru"):
            async with open(own_redis.url.replace("//", "//app:secret@")):
                pass
