# Three teams in one cluster, for `etcdctl apply`. See docs/operations/teams.md.
authentication: true
roles:
  payments:
    - {access: readwrite, prefix: /payments/}
  search:
    - {access: readwrite, prefix: /search/}
    - {access: read, key: /payments/currencies}
  reports:
    - {access: readwrite, prefix: /reports/}
users:
  root: {roles: [root], password-file: secrets/root}
  payments-blue: {roles: [payments], password-file: secrets/payments-blue}
  payments-green: {roles: [payments], password-file: secrets/payments-green}
  search: {roles: [search], no-password: true}
  reports: {roles: [reports], password-env: REPORTS_PASSWORD}
limits:
  - {prefix: /payments/, live-bytes: 500MB, written-bytes-per-second: 1MB}
  - {prefix: /search/, live-bytes: 200MB, count-only: true}
  - {prefix: /reports/, live-bytes: 100kB}
  - {user: reports, requests-per-second: 200}
...
