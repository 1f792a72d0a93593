# The documentation site. `make docs` builds it into bin/site.
site_name: Lockstep
site_description: A distributed lock service with fencing tokens, fair queues and deadlock detection
site_dir: bin/site
strict: true
use_directory_urls: false
hooks: [tools/site/hooks.py]

theme:
  name: material
  font: false
  icon: {logo: material/lock}
  features: [navigation.tabs, navigation.top, search.highlight]
extra_css: [site.css]

markdown_extensions:
  - tables
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc: {permalink: true, toc_depth: 3}

nav:
  - Get started:
      - README.md
      - get-started/quick-start.md
      - get-started/cluster-tutorial.md
      - get-started/comparison.md
      - get-started/faq.md
  - Concepts:
      - concepts/how-locking-works.md
      - concepts/fencing-tokens.md
      - concepts/guarantees.md
      - concepts/best-practices.md
  - Guides:
      - guides/shell-commands.md
      - guides/cron-and-systemd.md
      - guides/ci-cd.md
      - guides/terraform.md
      - guides/leader-election.md
      - guides/run-once.md
      - guides/rate-limiting.md
      - guides/semaphores.md
      - guides/membership.md
      - guides/partitions.md
      - guides/barriers.md
      - guides/configuration.md
      - guides/cache-invalidation.md
      - guides/database-failover.md
      - guides/workflows.md
      - guides/migrate-from-redis.md
  - Clients:
      - clients/features.md
      - clients/install.md
      - clients/go.md
      - clients/java.md
      - clients/python.md
      - clients/typescript.md
      - clients/metrics.md
      - clients/migrate.md
      - clients/http.md
      - clients/other-languages.md
  - Deploy:
      - deploy/requirements.md
      - deploy/linux.md
      - deploy/docker.md
      - deploy/kubernetes.md
      - deploy/client-setup.md
      - deploy/networking.md
      - deploy/production-checklist.md
  - Operate:
      - operate/tls.md
      - operate/external-ca.md
      - operate/access-control.md
      - operate/monitoring.md
      - operate/tracing.md
      - operate/audit-log.md
      - operate/web-ui.md
      - operate/backup-and-restore.md
      - operate/upgrades.md
      - operate/nodes.md
      - operate/sharding.md
  - Troubleshoot:
      - troubleshoot/on-call.md
      - troubleshoot/symptoms.md
      - troubleshoot/alerts.md
      - troubleshoot/disaster-recovery.md
      - troubleshoot/known-issues.md
  - Reference:
      - CLI:
          - reference/cli.md
          # `make docs` generates the rest from the commands' help.
          - reference/cli-locking.md
          - reference/cli-inspection.md
          - reference/cli-admin.md
          - reference/cli-lockstepd.md
      - reference/configuration.md
      - reference/metrics.md
      - reference/errors.md
      - reference/semantics.md
      - reference/http-api.md
      - reference/websocket-api.md
      - reference/redis-commands.md
      - reference/helm-chart.md
      - reference/limits.md
      - reference/glossary.md
      - reference/compatibility.md
      - reference/changelog.md
      - reference/security.md
  - Internals:
      - internals/architecture.md
      - internals/testing.md
      - internals/verification.md
      - internals/resource-limits.md
      - internals/protocol.md
      - internals/benchmarks.md
