name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency: # each push to main runs to its end, because the next one touches other tests
  group: ci-${{ github.event.pull_request.number || github.sha }}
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

  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - run: sudo .ci/system_packages
      - run: .ci/tests

  touched:
    runs-on: ubuntu-latest
    timeout-minutes: 240 # a change to uv.lock touches every test
    env: # the target of a pull request, or where main was before a push
      BASE: ${{ github.base_ref && format('origin/{0}', github.base_ref) || github.event.before }}
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          fetch-depth: 0 # the base, and the released commits
      - uses: astral-sh/setup-uv@v8.2.0
      - run: sudo .ci/system_packages
      # As root, because some tests mount a disk or act as two users. sudo would reset the PATH.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/touched --since="$BASE" --allow-empty
