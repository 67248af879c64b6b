# Zensical's settings for the site that `make docs` builds. Neither building nor reading it needs the network.
site_name: pyetcd
site_description: etcd v3.7 in Python
use_directory_urls: false
theme:
  variant: classic
  font: false
  features:
    - content.code.copy
    - navigation.indexes
    - navigation.sections
    - navigation.top
    - toc.follow
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: indigo
      toggle:
        icon: material/weather-night
        name: Dark
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: indigo
      toggle:
        icon: material/weather-sunny
        name: Light
extra_css:
  - assets/site.css
plugins:
  - search
markdown_extensions:
  - admonition
  - attr_list
  - md_in_html
  - tables
  - toc:
      permalink: true
  - pymdownx.highlight
  - pymdownx.superfences
nav:
  - Start: index.md
  - Faults of Go etcd: etcd-faults.md
  - How it works: design.md
  - Installing: install.md
  - Tour: tour.md
  - Migrating:
      - From Go etcd, and back: migrating.md
      - From Bitnami's chart: bitnami.md
  - Operations:
      - operations/index.md
      - Set up:
          - Setting up three machines: operations/setup.md
          - Kubernetes: operations/kubernetes.md
          - kubeadm: operations/kubeadm.md
          - TLS and users: operations/security.md
          - Several teams: operations/teams.md
          - Tuning and systemd: operations/tuning.md
      - Watch:
          - Monitoring: operations/monitoring.md
          - The doctor: operations/doctor.md
      - Maintain:
          - Maintaining three machines: operations/second-day.md
          - Upgrading: operations/upgrade.md
          - Renewing certificates: operations/certificates.md
          - Clusters: operations/clusters.md
          - The autopilot: operations/autopilot.md
          - Space: operations/space.md
          - Working with keys: operations/keys.md
      - Serve more clients:
          - Replicas: operations/replicas.md
          - Proxies: operations/proxies.md
      - Back up and restore:
          - Backups and checks: operations/backup.md
          - Somebody deleted my keys: operations/undo.md
          - Continuous archive: operations/archive.md
          - Restoring a cluster: operations/restore.md
          - How data can be lost: operations/data-loss.md
      - Handle failures:
          - When a member fails: operations/failures.md
          - Replacing a member: operations/replace.md
  - Checklist for clients: clients.md
  - Troubleshooting: troubleshooting.md
  - In the browser: ui.md
  - Python:
      - python/index.md
      - Installing: python/install.md
      - Mirrors, registrations: python/mirrors.md
      - Leases, locks, elections: python/locks.md
      - A work queue: python/queues.md
      - Running as the leader: python/leaders.md
      - Shards: python/shards.md
      - Applying once, counters: python/once.md
      - Typed settings: python/settings.md
      - Connections: python/connections.md
      - Administration: python/administration.md
      - Tests and embedding: embedding.md
      - Exploring data: explore.md
      - The public interface: interface.md
      - From another client: python/other-clients.md
  - Reference:
      - reference/index.md
      - etcd: reference/etcd.md
      - etcdctl: reference/etcdctl.md
      - etcdutl: reference/etcdutl.md
      - Proxies: reference/proxies.md
      - API: reference/api.md
      - Messages: reference/messages.md
      - Errors: reference/errors.md
      - Metrics: reference/metrics.md
      - The Python client: reference/python.md
      - Compatibility: compatibility.md
      - Refused TLS, omitted warnings: reference/exceptions.md
      - Everything supported: reference/support.md
      - Limits and flow control: limits.md
      - Failures, timers, differences: reference/failures.md
      - Rules of recovery: reference/recovery.md
      - Glossary: glossary.md
  - Performance: performance.md
  - Threat model: security.md
  - Testing: testing.md
  - Internals:
      - internals/index.md
      - Safety rules: internals/safety.md
      - The gates: internals/gates.md
      - A member's states: internals/states.md
      - A new version of etcd: internals/new-version.md
