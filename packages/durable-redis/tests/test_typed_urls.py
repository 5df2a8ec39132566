"""URLs as people type them, and as providers and Celery write them."""

import ssl

import pytest
from redis.asyncio import SSLConnection

import durable_redis
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core.errors import Misconfigured
from durable_redis._open import client_of


def connection_for(url):
    client, _ = client_of(url)
    return client.connection_pool.make_connection()


def test_spaces_and_empty_entries_in_a_list_of_hosts_are_skipped():
    _, sentinels = client_of("redis+sentinel://one, two:2 ,,[::1]:3,/primary")
    settings = [one.connection_pool.connection_kwargs for one in sentinels]
    addresses = [(one["host"], one["port"]) for one in settings]
    assert addresses == [("one", 26379), ("two", 2), ("::1", 3)]
    cluster, _ = client_of("redis+cluster://one:1 , two:2,")
    assert sorted(cluster.nodes_manager.startup_nodes) == ["one:1", "two:2"]


@pytest.mark.parametrize(
    "rest", ["/3", "/3/?password=&username=a@b", "/3?password=a@b", "/3?db=3", "?db=3&db=3&"]
)
def test_twin_a_url_with_one_reading_is_taken(rest):
    assert connection_for(f"redis://cache:6379{rest}").db == 3


@pytest.mark.parametrize("name", ["CERT_REQUIRED", "CERT_OPTIONAL", "CERT_NONE"])
def test_celerys_names_for_certificates_work(name):
    assert connection_for(f"rediss://cache?ssl_cert_reqs={name}").cert_reqs == getattr(ssl, name)


def test_twin_tls_may_be_asked_for_twice_or_by_a_parameter_of_a_cluster():
    assert isinstance(connection_for("rediss://cache?ssl=True"), SSLConnection)
    for scheme in "redis+cluster", "rediss+cluster":
        cluster, _ = client_of(f"{scheme}://one?ssl=true&ssl_cert_reqs=required")
        assert cluster.connection_kwargs["connection_class"] is SSLConnection


def test_a_switch_that_is_off_is_off():
    made = connection_for("redis://cache?socket_keepalive=off&decode_responses=False&ssl=false")
    assert (made.socket_keepalive, made.encoder.decode_responses) == (False, False)


@pytest.mark.parametrize(
    ("url", "cause"),
    [
        ("redis://cache/${REDIS_DB}", "write /0 to keep them"),
        ("redis://cache/3&socket_timeout=1", "write /0 to keep them"),
        ("redis://cache/1/2", "write /12 to keep them"),
        ("redis://cache/1?db=2", "only db= would count"),
        ("redis://cache?db=1&db=2", "two values for the parameter db"),
        ("redis://cache?db=", "db in the Redis URL has no value"),
        ("redis://cache/1?socket_keepalive", "has no value"),
        ("redis://cache/1#2", "after the #"),
        ("redis://:secret@:6379", "nothing before or after its colon"),
        ("redis://cache:/1", "nothing before or after its colon"),
        ("redis://cache:6379?port=6380", "port= would be ignored"),
        ("redis://:one@cache?password=two", "one password before its @"),
        ("unix://run/redis.sock", "the host in a unix:// URL"),
        ("rediss://cache?ssl_check_hostname='false'", "must be true or false"),
        ("rediss://cache?ssl=false", "always uses TLS"),
        ("redis+sentinel://one/primary?ssl=true", "connect without TLS"),
        ("redis+sentinel://one/primary?ssl_cert_reqs=required", "connect without TLS"),
        ("redis+cluster://one?ssl_ca_certs=ca.pem", "connect without TLS"),
        ("redis://cache?ssl=true", "begin the URL with rediss"),
        ("redis://cache?db=1&namespace=shop", "option of the store"),
        ("redis://cache?family=6", "parameter family"),
        ("redis+cluster://cache?family=6", "parameter family"),
        ("redis+sentinel://one/primary?family=6", "parameter family"),
        ("redis+sentinel://one/primary?sentinel_ssl=maybe", "true or false"),
        ("rediss://cache?ssl_cert_reqs=always", "required, optional or none"),
        ("redis://one,two", r"redis\+sentinel"),
        ("redis://cache?password=a&b=c", "percent-encode"),
        ("redis://cache/0&password=a", "not a parameter of its own"),
        ("redis://ada:secret", "port"),
        ("redis://cache?password=&b=c", "percent-encode"),
        ("redis://:a@b?password=c@cache", "ends too early"),
        ("unix://:1/a?password=b@/run/redis.sock", "ends too early"),
    ],
)
def test_a_refusal_names_its_cause(url, cause):
    with pytest.raises(Misconfigured, match=cause):
        durable_redis.open(url)


@pytest.mark.slow
async def test_doctor_names_a_sentinel_that_does_not_answer():
    with or_say_so(servers.sentinel(down_after_ms=120_000)) as watched:
        addresses = [f"{host}:{port}" for host, port in watched.addresses]
        watched.sentinels[0].kill()
        url = f"redis+sentinel://{', '.join(addresses)}/{watched.name}"
        async with durable_redis.open(url) as store:
            findings = [text for _, text in await store.diagnose() if "the sentinel" in text]
    assert [text.split()[2] for text in findings] == addresses[:1]
