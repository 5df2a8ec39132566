"""Who may use what an installation and an upgrade make, and what `diagnose` says of it."""

from uuid import uuid4

import pytest

import durable_postgres
from durable_postgres import _migrations
from durable_postgres._schema import printed

pytestmark = pytest.mark.slow  # each migrates a database of its own

VERSIONS = {"late 0.1": 2, "0.2": 5, "0.3": 7, "0.4": 10}
KINDS = "TABLES", "SEQUENCES", "FUNCTIONS"
# Each object of the schema, with what a role may do with it.
PRIVILEGES = """
SELECT relname::text, ARRAY(
    SELECT one FROM unnest('{SELECT, INSERT, UPDATE, DELETE, TRUNCATE, TRIGGER}'::text[]) AS one
    WHERE has_table_privilege(%(role)s, oid, one))
FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind NOT IN ('i', 'I')
UNION ALL
SELECT proname || '()',
    ARRAY(SELECT 'EXECUTE' WHERE has_function_privilege(%(role)s, oid, 'EXECUTE'))
FROM pg_proc WHERE pronamespace = 'public'::regnamespace
"""
EVERYTHING = {("SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "TRIGGER"), ("EXECUTE",)}


@pytest.fixture
def make_role(operator):
    names = []

    def make(prefix):
        names.append(f"{prefix}_{uuid4().hex}")
        operator.execute(f"CREATE ROLE {names[-1]}")
        return names[-1]

    yield make
    operator.execute(f"DROP OWNED BY {', '.join(names)} CASCADE; DROP ROLE {', '.join(names)}")


@pytest.fixture
def install(operator, monkeypatch):
    """Makes the schema of a release."""

    def install(release, partitions=0):
        released = _migrations.migrations()[: VERSIONS[release]]
        with monkeypatch.context() as patch:
            patch.setattr(_migrations, "migrations", lambda: released)
            operator.execute(printed(partitions=partitions).encode())

    return install


def for_each_kind(operator, statement):
    for kind in KINDS:
        operator.execute(statement.format(kind))


def privileges(operator, role):
    rows = operator.execute(PRIVILEGES, {"role": role})
    return {name: tuple(held) for name, held in rows}


async def findings_on_roles(url):
    async with durable_postgres.open(url, connections=1) as store:
        return [one for one in await store.diagnose() if "role" in one[1] or "owner" in one[1]]


@pytest.mark.parametrize(
    ("release", "scope", "is_by_hand"),
    [("late 0.1", "", True), ("0.2", "IN SCHEMA public", True), ("0.3", "", False)],
)
async def test_an_upgrade_lets_nobody_in_and_shuts_nobody_out(
    url, operator, make_role, install, release, scope, is_by_hand
):
    anon, app, reader = map(make_role, ["anon", "app", "reader"])
    defaults = f"ALTER DEFAULT PRIVILEGES {scope} GRANT ALL ON {{}} TO PUBLIC, {anon}, {reader}"
    for_each_kind(operator, defaults)
    install(release, partitions=2)
    for_each_kind(
        operator, f"REVOKE ALL ON ALL {{}} IN SCHEMA public FROM PUBLIC, {anon}, {reader}"
    )
    for_each_kind(operator, f"GRANT ALL ON ALL {{}} IN SCHEMA public TO {app}")
    operator.execute(f"GRANT SELECT ON ALL TABLES IN SCHEMA public TO {reader}")
    if is_by_hand:
        operator.execute(printed(partitions=2).encode())
    async with durable_postgres.open(url, connections=1, create=not is_by_hand):
        pass
    assert "durable_start()" in privileges(operator, anon)
    assert set(privileges(operator, anon).values()) == {()}
    assert set(privileges(operator, app).values()) == EVERYTHING
    for name, held in privileges(operator, reader).items():
        assert held == (() if name.endswith("()") else ("SELECT",)), name


async def test_the_defaults_of_a_superuser_who_upgrades_do_not_count(operator, make_role, install):
    owner, anon = make_role("owner"), make_role("anon")
    operator.execute(f"GRANT CREATE ON SCHEMA public TO {owner}; SET ROLE {owner}")
    install("0.3")
    operator.execute("RESET ROLE")
    for_each_kind(operator, f"ALTER DEFAULT PRIVILEGES GRANT ALL ON {{}} TO {anon}, {owner}")
    operator.execute(printed().encode())
    assert privileges(operator, anon) == privileges(operator, "public")
    assert privileges(operator, anon)["durable_start()"] == ()
    assert privileges(operator, anon)["workflow_hint_v1()"] == ("EXECUTE",)
    assert set(privileges(operator, owner).values()) == EVERYTHING


async def test_a_first_installation_honours_default_privileges(operator, make_role):
    app = make_role("app")
    defaults = f"ALTER DEFAULT PRIVILEGES GRANT ALL ON {{}} TO {app} WITH GRANT OPTION"
    for_each_kind(operator, defaults)
    operator.execute(printed(partitions=2).encode())
    assert set(privileges(operator, app).values()) == EVERYTHING
    may_grant = "SELECT has_table_privilege(%s, 'workflow_codec', 'SELECT WITH GRANT OPTION')"
    assert operator.execute(may_grant, (app,)).fetchone() == (True,)


async def test_an_upgrade_leaves_an_overload_of_the_application_alone(operator, make_role, install):
    app = make_role("app")
    install("0.3")
    operator.execute("CREATE FUNCTION durable_send(integer) RETURNS integer RETURN 1")
    operator.execute(f"GRANT EXECUTE ON FUNCTION durable_send TO {app}")
    acl = "SELECT proacl::text FROM pg_proc WHERE oid = 'durable_send(integer)'::regprocedure"
    before = operator.execute(acl).fetchone()
    operator.execute(printed().encode())
    assert operator.execute(acl).fetchone() == before


async def test_an_upgrade_from_04_keeps_each_grant_and_the_doctor_lists_it(
    url, operator, make_role, install
):
    anon, app, member, shop = map(make_role, ["anon", "app", "member", "shop"])
    install("0.4")
    operator.execute(f"""
        GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO {app};
        GRANT SELECT ON ALL TABLES IN SCHEMA public TO {app};
        GRANT EXECUTE ON FUNCTION durable_start, durable_signal, durable_send, durable_cancel,
            durable_status, workflow_drop_v1, workflow_notify_v1 TO {anon};
        GRANT SELECT (workflow) ON workflow_rank TO {anon};
        GRANT EXECUTE ON FUNCTION durable_start(text, jsonb, text, interval, jsonb) TO {shop};
        GRANT {shop} TO {member};
        CREATE VIEW starting AS SELECT durable_start('w', delay => '-1 day')
    """)
    before = {role: privileges(operator, role).items() for role in (anon, app, shop)}
    calling, reading, warning = await findings_on_roles(url)
    for role, held in before.items():
        assert held <= privileges(operator, role).items()
    assert operator.execute("SELECT * FROM starting").fetchone() == (True,)
    operator.execute(f"GRANT EXECUTE ON FUNCTION durable_start TO {shop}")  # it has no overload

    five = "durable_cancel, durable_send, durable_signal, durable_start, durable_status"
    assert calling[1].endswith(
        f"may call the functions: {anon} ({five} and 2 more), {app} (all), "
        f"{member} (durable_start), {shop} (durable_start)"
    )
    assert reading[1].endswith(f"may read the tables: {anon} (workflow_rank), {app} (all)")
    assert warning[0] == "warning"
    assert warning[1].startswith(f"the role {anon} may call only some")
    operator.execute(warning[1][warning[1].index("REVOKE") :].encode())
    calling, _ = await findings_on_roles(url)
    assert anon not in calling[1]


async def test_the_doctor_names_public_once_and_no_role_without_the_schema(
    durable, url, operator, make_role
):
    app = make_role("app")
    nobody = [
        ("good", "only the owner and superusers may call the functions"),
        ("good", "only the owner and superusers may read the tables"),
    ]
    assert await findings_on_roles(url) == nobody
    operator.execute("GRANT SELECT ON workflow_counts TO PUBLIC")
    operator.execute(f"GRANT EXECUTE ON FUNCTION durable_status TO {app}")
    _, (_, reading) = await findings_on_roles(url)
    assert reading.endswith("may read the tables: PUBLIC (workflow_counts)")
    operator.execute("REVOKE USAGE ON SCHEMA public FROM PUBLIC")
    assert await findings_on_roles(url) == nobody
