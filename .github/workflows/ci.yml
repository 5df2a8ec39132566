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
  static:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - run: .ci/lint
      - run: .ci/types
        if: ${{ !cancelled() }}
      - run: .ci/docs
        if: ${{ !cancelled() }}

  quick:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - run: sudo .ci/system_packages
      - run: .ci/run quick

  full:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        shard: # together, the `testpaths` of pyproject.toml
          - packages/durable-flow
          - packages --ignore=packages/durable-flow
          - conformance/scenarios
          - conformance/compatibility
          - conformance examples docs --ignore=conformance/scenarios --ignore=conformance/compatibility
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          fetch-depth: 0 # the released commits
      - uses: astral-sh/setup-uv@v8.2.0
      - run: sudo .ci/system_packages
      # As root, because some tests mount a disk or act as two users. sudo would reset the PATH.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run full ${{ matrix.shard }}
