site_name: Barnabas
site_dir: build/site
strict: true
use_directory_urls: false
hooks: [tools/site_pages.py]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: readthedocs
  highlightjs: false  # it would load from the network
extra_css: [docs/site.css]

markdown_extensions:
  - toc: {permalink: true, toc_depth: 2}

nav:
  - Home: README.md
  - docs/getting-started.md
  - CHANGELOG.md
  - Test kit and exploration:
      - Guides:
          - docs/guides/testing.md
          - docs/guides/testing-python.md
          - docs/guides/testing-java.md
          - docs/guides/testing-java-migration.md
          - docs/guides/testing-go.md
          - docs/guides/testing-node.md
          - docs/guides/distributing.md
          - docs/guides/testing-faults.md
          - docs/guides/testing-oauth.md
          - docs/guides/testing-exploration.md
          - docs/guides/testing-databases.md
          - docs/guides/testing-containers.md
      - Reference:
          - docs/reference/test-brokers.md
          - docs/reference/exploration.md
          - docs/reference/exploration-results.md
          - docs/reference/java.md
          - docs/reference/test-server.md
      - Internals:
          - docs/internals/exploration.md
  - Guides:
      - Set up a broker:
          - docs/guides/single-node.md
          - docs/guides/container.md
          - docs/guides/cluster.md
          - docs/guides/growing.md
          - docs/guides/configuration.md
          - docs/guides/migration.md
      - Control access:
          - docs/guides/tls.md
          - docs/guides/security.md
          - docs/guides/kerberos.md
          - docs/guides/quotas.md
      - Work with topics and groups:
          - docs/guides/command-line.md
          - docs/guides/console.md
          - docs/guides/resending.md
          - docs/guides/schema-registry.md
          - docs/guides/share-groups.md
          - docs/guides/streams-groups.md
      - Manage storage:
          - docs/guides/log-directories.md
          - docs/guides/tiered-storage.md
      - Monitor and troubleshoot:
          - docs/guides/monitoring.md
          - docs/guides/troubleshooting.md
      - Back up and recover:
          - docs/guides/backup.md
          - docs/guides/repair.md
          - docs/guides/lost-data.md
  - Concepts:
      - docs/concepts/overview.md
      - docs/concepts/log.md
      - docs/concepts/produce.md
      - docs/concepts/fetch.md
      - docs/concepts/replication.md
      - docs/concepts/groups.md
      - docs/concepts/transactions.md
      - docs/concepts/compaction.md
      - docs/concepts/durability.md
      - docs/glossary.md
  - Reference:
      - docs/reference/configuration.md
      - docs/reference/cli.md
      - docs/reference/metrics.md
      - docs/reference/python-api.md
      - docs/reference/schema-registry.md
      - docs/reference/kafka-compatibility.md
      - docs/reference/clients.md
      - docs/reference/limits.md
      - docs/reference/platforms.md
      - docs/reference/remote-format.md
      - docs/reference/fetch-rules.md
      - docs/reference/recovery.md
      - docs/reference/files.md
      - docs/reference/redrive.md
      - docs/reference/cluster-commands.md
      - docs/reference/errors.md
      - docs/reference/group-diagnosis.md
  - Performance:
      - docs/performance.md
      - docs/benchmarks.md
  - Internals:
      - docs/internals/architecture.md
      - docs/internals/fast-path.md
      - docs/internals/replication.md
      - docs/internals/syncs.md
      - docs/internals/testing.md
      - docs/internals/adr/README.md
      - SECURITY.md
      - CONTRIBUTING.md
not_in_nav: /docs/internals/adr/0*.md
