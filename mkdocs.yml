# The documentation as a site: `.ci/docs` builds it into `site/`, and fails on a broken link or an unknown name.
site_name: durable
site_description: Durable workflows for Python, in the database that you have.
docs_dir: docs
site_dir: site
strict: true

nav:
  - Start: index.md
  - Installation: installation.md
  - First workflow: tutorial/first-workflow.md
  - Core concepts: concepts.md
  - Guide:
      - Steps and retries: how-to/steps.md
      - Idempotency: how-to/idempotency.md
      - Exactly-once steps: how-to/transactions.md
      - Sagas and compensation: how-to/sagas.md
      - Typed workflows: how-to/typed-workflows.md
      - Synchronous code: how-to/synchronous.md
      - Long steps: how-to/long-steps.md
      - Start options: how-to/starting.md
      - Many at once: how-to/many-at-once.md
      - Determinism: how-to/determinism.md
      - Waiting and approvals: how-to/waiting.md
      - Requests, actors and debounce: how-to/requests.md
      - Status and troubleshooting: how-to/status.md
      - Cancelling: how-to/cancelling.md
      - Children and endless loops: how-to/children.md
      - Schedules: how-to/schedules.md
      - Progress and streams: how-to/watch-a-workflow.md
      - Limits: how-to/limits.md
      - Typed values and pydantic: how-to/typed-values.md
      - Django: how-to/django.md
      - SQLAlchemy, Flask and Alembic: how-to/sqlalchemy.md
      - FastAPI: how-to/fastapi.md
      - Graphs: how-to/run-a-graph.md
      - Agents: how-to/agents.md
      - Testing: how-to/test-a-body.md
      - Size limits and long histories: how-to/sizes.md
      - Deploying: how-to/deploying.md
      - The worker command: how-to/worker.md
      - Versioning workflows: how-to/versioning.md
      - Retention: how-to/retention.md
      - Encryption: how-to/encryption.md
      - Upgrading: how-to/upgrading.md
      - Your own queue: how-to/own-queue.md
      - CLI and web console: how-to/night-shift.md
      - OpenTelemetry and Prometheus: how-to/telemetry.md
      - Management API: how-to/operate.md
      - Troubleshooting: how-to/troubleshooting.md
  - Migrating:
      - Coming from Celery: how-to/from-celery.md
      - Coming from Temporal: how-to/from-temporal.md
      - Coming from DBOS: how-to/from-dbos.md
  - Databases:
      - SQLite: how-to/sqlite.md
      - Postgres: how-to/postgres.md
      - Past one Postgres: how-to/citus.md
      - Redis and Valkey: how-to/redis.md
      - Your own store: how-to/hold-a-store-to-the-contract.md
      - Servers for tests: how-to/test-servers.md
  - Background:
      - Compared with others: explanation/comparison.md
      - How it works, and why: explanation/how-it-works.md
      - Reliability: reference/reliability.md
      - Benchmarks: benchmarks.md
      - Why each rule is as it is: explanation/why-the-clauses.md
      - Architecture: explanation/architecture.md
      - Glossary: glossary.md
  - Reference:
      - Workflows: reference/workflows.md
      - Workers and events: reference/worker.md
      - Errors: reference/errors.md
      - Testing: reference/testing.md
      - Typed workflows and synchronous code: reference/blocking.md
      - Django and SQLAlchemy: reference/orm.md
      - Schedules, limits, graphs and forks: reference/flow.md
      - Client and context: reference/client.md
      - Agent integrations: reference/ai.md
      - CLI: reference/cli.md
      - Configuration: reference/configuration.md
      - Limits and defaults: reference/limits.md
      - Console, telemetry and typed input: reference/console.md
      - The record format: reference/history.md
      - Stores: reference/stores.md
      - Guarantees of the engine: reference/guarantees.md
      - The contract: reference/contract.md

theme:
  name: material
  language: en
  features:
    - content.code.copy
    - navigation.indexes
    - navigation.footer
    - navigation.instant
    - navigation.sections
    - navigation.top
    - search.highlight
    - search.suggest
    - toc.follow
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: indigo
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: indigo

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [packages/durable-core/src, packages/durable-sqlite/src, packages/durable-postgres/src, packages/durable-redis/src, packages/durable-split/src, packages/durable-flow/src, packages/durable-conformance/src, packages/durable-console/src, packages/durable-ai/src]
          options:
            extensions: [.ci/clauses.py]
            docstring_style: google
            line_length: 100
            overloads_only: true
            heading_level: 2
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_root_heading: true
            show_root_full_path: false
            show_source: false
            show_signature_annotations: true
            show_symbol_type_heading: true
            show_symbol_type_toc: true
            show_if_no_docstring: false

markdown_extensions:
  - admonition
  - attr_list
  - tables
  - toc:
      permalink: true
  - pymdownx.details
  - pymdownx.highlight
  - pymdownx.superfences
