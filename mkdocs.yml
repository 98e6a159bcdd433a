# The manual as a site. docs/build builds it into target/site.
site_name: zoobridge
site_description: Two-way service discovery between Kubernetes and ZooKeeper
repo_url: !ENV [REPOSITORY_URL, null]
site_dir: target/site
use_directory_urls: false
hooks: [docs/hooks.py]
exclude_docs: |
  /build
  /hooks.py
  __pycache__/
# Messages of earlier releases name these pages.
not_in_nav: |
  /members.md
  /zookeeper.md

theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, navigation.tabs, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}

extra_css: [site.css]

# `offline` lets search work on pages that are opened from disk. Without the polyfill, it would load one from a CDN.
plugins:
  - search:
      # Chinese has no spaces, so the plugin lets jieba put a zero-width one between the words.
      separator: '[\s\u200b\-]+'
  - offline
extra:
  polyfills: [assets/iframe-worker/index.js]

markdown_extensions:
  - tables
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format

# With --strict, each warning fails the build.
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - Home: index.md
  - Getting started:
      - getting-started/demo.md
      - getting-started/quickstart.md
      - getting-started/existing-ensemble.md
      - getting-started/install.md
  - Tutorials:
      - tutorials/dubbo.md
      - tutorials/spring-cloud.md
      - tutorials/spring-cloud-migration.md
      - tutorials/import-vm.md
      - tutorials/move-to-pods.md
      - tutorials/replace-apache.md
  - Concepts:
      - concepts/how-it-works.md
      - concepts/znode-layout.md
      - concepts/rules.md
      - concepts/readiness.md
      - concepts/high-availability.md
      - concepts/keeper.md
      - concepts/deletion-guard.md
      - concepts/security-model.md
  - Guides:
      - guides/publish.md
      - guides/exports.md
      - guides/addresses.md
      - guides/import.md
      - guides/custom-formats.md
      - guides/configmaps.md
      - guides/secrets.md
      - guides/cluster-state.md
      - guides/multiple-ensembles.md
      - guides/tls-sasl-acls.md
  - Operations:
      - operations/production.md
      - operations/change.md
      - operations/secure.md
      - operations/monitoring.md
      - operations/upgrade.md
      - operations/troubleshooting.md
      - runbook.md
      - operations/tools.md
      - operations/dashboard.md
      - operations/status-page.md
      - operations/api-server.md
      - operations/cluster-loss.md
      - operations/uninstall.md
      - operations/image.md
      - operations/platforms.md
      - operations/deployment.md
  - Server:
      - server/standalone.md
      - server/ensemble.md
      - server/service.md
      - Recovery: server/recovery.md
      - server/security.md
      - server/migrate.md
      - server/kubernetes.md
      - server/migrate-kubernetes.md
      - server/autoscaling.md
      - server/backup.md
      - server/differences.md
  - Reference:
      - Configuration: reference/configuration.md
      - Command line: reference/cli.md
      - Annotations: reference/annotations.md
      - Events: reference/events.md
      - Metrics: reference/metrics.md
      - Server configuration: reference/zoo-cfg.md
      - Helm values: reference/helm-values.md
      - reference/limits.md
      - reference/deletion-guard.md
      - reference/imports.md
      - reference/bindings.md
      - reference/server-limits.md
      - glossary.md
      - reference/compatibility.md
      - reference/old-zookeeper.md
      - reference/benchmarks.md
      - Changelog: changelog.md
  - Chinese (中文):
      - zh/quickstart.md
      - zh/dubbo.md
  - Internals:
      - ARCHITECTURE.md
      - internals/add-a-format.md
      - internals/election-protocol.md
      - internals/znodes.md
      - Invariants: internals/invariants.md
