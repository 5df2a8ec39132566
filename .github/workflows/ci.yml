name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

env:
  UV_LOCKED: "1"

jobs:
  lint:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
        with:
          python-version: "3.11"
      - run: .ci/lint

  types:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
        with:
          python-version: "3.11"
      - run: .ci/types

  docs:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
        with:
          python-version: "3.11"
      - run: .ci/docs

  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.12", "3.13", "3.14", "3.15"]
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
        with:
          python-version: ${{ matrix.python }}
      - run: sudo .ci/system_packages
      - run: .ci/tests

  windows:
    runs-on: windows-latest
    continue-on-error: true # until it has passed: the tests have run only under Wine
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"] # the clocks of 3.11 tick every 15.6 ms
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
        with:
          python-version: ${{ matrix.python }}
      - run: uv run --package durable-sqlite python -m examples.payments
      - run: uv run --no-default-groups --group test pytest -n 4 --sample

  slow:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"]
        shard: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17] # each turn
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          fetch-depth: 0 # the released commits
      - uses: astral-sh/setup-uv@v8.2.0
        with:
          python-version: ${{ matrix.python }}
      - run: sudo .ci/system_packages
      # As root, because the faults `power` and `disk` mount a disk. sudo would reset the PATH.
      # The job `tests` is not root, and skips the tests of the second step.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/slow --turn=${{ matrix.shard }}
      - run: sudo --preserve-env env "PATH=$PATH" uv run pytest packages/durable-sqlite/tests/test_hosting.py packages/durable-conformance/tests/servers/test_disk.py packages/durable-postgres/tests/test_disk.py
        if: matrix.shard == 0

  readme: # the two commands, on a machine that has Python and pip and no uv
    runs-on: ubuntu-latest
    container: python:3.11-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7.0.1
      - run: bash -c "$(.ci/readme 1)"
      - run: bash -c "$(.ci/readme 2)"

  wheels:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
        with:
          python-version: "3.11"
      - run: .ci/wheels

  newest: # the wheels with the newest version of each dependency
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
        with:
          python-version: "3.14"
      - run: uv python install 3.14
      - run: .ci/newest

  compatibility:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        shard: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17] # each turn
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          fetch-depth: 0 # the released commits
      - uses: astral-sh/setup-uv@v8.2.0
        with:
          python-version: "3.11"
      - run: .ci/compatibility --turn=${{ matrix.shard }}
