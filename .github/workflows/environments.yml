# The same tests on other systems, servers and versions of the dependencies, every night.
name: environments

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  installed: # the built wheels, with the locked, the newest and the lowest dependencies
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        script: [wheels, newest, floors]
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - run: sudo .ci/system_packages
      - run: conformance/packaging/${{ matrix.script }}

  readme: # the two commands, on a machine that has Python and pip and no uv
    runs-on: ubuntu-latest
    container: python:3.15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7.0.1
      - run: bash -e -c "$(grep '^python3 -m venv ' README.md)"

  upgraded: # the newest release of every dependency, whatever uv.lock says
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - run: uv lock --upgrade
      - run: sudo .ci/system_packages
      - run: uv run pytest -n 4
      - run: uv run pytest -n 3 -m slow conformance/test_{sqlite,postgres,redis}.py
      - run: .ci/types

  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - run: uv run pytest -n 4
      - run: uv run pytest -n 3 -m slow conformance/test_{sqlite,postgres,redis}.py

  windows:
    runs-on: windows-latest
    continue-on-error: true # until it has passed
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - run: uv run --locked --package durable-sqlite python -m examples.payments
      - run: uv run --locked --no-default-groups --group test pytest -n 4 packages/durable-core packages/durable-split conformance/test_memory.py
        if: ${{ !cancelled() }}
      - run: uv run --locked --no-default-groups --group test pytest -n 2 -m slow conformance/test_sqlite.py conformance/test_windows.py
        if: ${{ !cancelled() }}

  servers: # the versions that people have
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - { postgres: "15", redis: "6.2", valkey: "7.2" }
          - { postgres: "16", redis: "7.2", valkey: "8" }
          - { postgres: "17", redis: "7.4", valkey: "9" }
          - { postgres: "18", redis: "8", valkey: "9" }
    env:
      DURABLE_TEST_SERVERS: docker
      DURABLE_TEST_ALLOW_MISSING: pgbouncer
      DURABLE_TEST_POSTGRES_IMAGE: postgres:${{ matrix.postgres }}
      DURABLE_TEST_REDIS_IMAGE: redis:${{ matrix.redis }}
      DURABLE_TEST_VALKEY_IMAGE: valkey/valkey:${{ matrix.valkey }}
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          fetch-depth: 0 # the released commits
      - uses: astral-sh/setup-uv@v8.2.0
      - run: uv sync --locked --no-default-groups --group test --group docker
      - run: uv run --no-sync pytest packages/durable-conformance/tests conformance
      - run: uv run --no-sync pytest -m slow conformance/test_{postgres,redis}.py conformance/settings/test_redis.py::TestValkey conformance/compatibility/test_stored*.py
        if: ${{ !cancelled() }}

  citus:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      DURABLE_TEST_SERVERS: docker
      DURABLE_TEST_CITUS_IMAGE: citusdata/citus:13.2.0
      DURABLE_TEST_ALLOW_MISSING: pgbouncer # without a cluster the job fails
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          fetch-depth: 0 # the released commits
      - uses: astral-sh/setup-uv@v8.2.0
      - run: docker pull "$DURABLE_TEST_CITUS_IMAGE" # outside the time limit of a test
      # The runner's pg_dump is older than the image of Postgres.
      - run: uv run --locked --no-default-groups --group test --group docker pytest -m slow conformance/settings/citus -k "not another_server"
      # A container has neither the failing disk nor the wrong clock.
      - run: uv run --locked --no-default-groups --group test --group docker python -m conformance.faults citus --minutes 5 --only kill,freeze,deploy,crash,restart,hang,slow,silence,cut,reply,node-crash,node-hang,move,move-online,fork
