# Publishes the documentation from main. The repository's settings must name "GitHub Actions" as the source of its pages.
name: docs

on:
  push:
    branches: [main]
    paths: [docs/**, mkdocs.yml, packages/*/src/**, .ci/docs, conformance/site/clauses.py, .github/workflows/docs.yml]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: pages
  cancel-in-progress: true

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: astral-sh/setup-uv@v8.2.0
      - run: .ci/docs
      - uses: actions/upload-pages-artifact@v5.0.0
        with:
          path: site/

  publish:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5.0.0
