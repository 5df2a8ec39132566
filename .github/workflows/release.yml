# One distribution at a time, by its tag: durable-redis-v0.3.0. Push tags one by one (see RELEASING.md).
name: release

on:
  push:
    tags: ["durable-*-v*"]

permissions:
  contents: read

jobs:
  plan: # on its own: a job that names an environment creates it
    runs-on: ubuntu-latest
    outputs:
      name: ${{ steps.tag.outputs.name }}
      version: ${{ steps.tag.outputs.version }}
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - id: tag
        run: conformance/packaging/plan "$GITHUB_REF_NAME" >>"$GITHUB_OUTPUT"

  build:
    needs: plan
    runs-on: ubuntu-latest
    timeout-minutes: 30
    env:
      NAME: ${{ needs.plan.outputs.name }}
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - run: uv build --no-sources --package "$NAME" --out-dir dist
      - run: uv run --locked --no-default-groups --group release twine check --strict dist/*
      - name: the wheel works beside the released siblings
        run: conformance/packaging/wheel_alone "$NAME" dist
      - uses: actions/upload-artifact@v7.0.1
        with:
          name: dist
          path: dist/
          if-no-files-found: error

  compatibility:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          fetch-depth: 0 # the released commits
      - uses: astral-sh/setup-uv@v8.2.0
      - run: uv run --locked pytest -m "" -n 4 --dist=worksteal conformance/compatibility
        env:
          DURABLE_TEST_ALL_STORED_DATA: "1"

  publish:
    needs: [plan, build, compatibility]
    runs-on: ubuntu-latest
    environment: pypi-${{ needs.plan.outputs.name }}
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8.0.1
        with:
          name: dist
          path: dist/
      - uses: pypa/gh-action-pypi-publish@v1.14.2

  announce:
    needs: [plan, publish]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: actions/download-artifact@v8.0.1
        with:
          name: dist
          path: dist/
      - env:
          GH_TOKEN: ${{ github.token }}
          NAME: ${{ needs.plan.outputs.name }}
          VERSION: ${{ needs.plan.outputs.version }}
        run: |
          conformance/packaging/changes "$NAME" "$VERSION" >notes.md
          gh release create "$GITHUB_REF_NAME" dist/* --title "$NAME $VERSION" --notes-file notes.md --verify-tag
