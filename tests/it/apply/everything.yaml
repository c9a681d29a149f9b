# An item in every section, as `export` writes it, less the fields of access that have their defaults. Items named "plain" have no optional field, which tests the defaults.
settings:
  banner_message: "Größe: \"1\" # of 2"
  notification_enable: false
  storage_per_project: 1073741824
  token_expiration: 10
  cve_allowlist: [CVE-2026-7]
sites:
  - name: shop-1
    labels:
      region: north
      tier: store
schedules:
  - name: gc
    when: "0 3 * * *"
    parameters:
      untagged_after: "30d"
  - name: scrub
    when: "off"
users:
  - name: ann
    email: ann@example.org
    admin: true
    fleet_viewer: true
    login_at: [region=north]
  - name: plain
groups:
  - name: Shop staff
    members: [ann]
    fleet_viewer: true
  - name: outside
    source: oidc/plain
    source_group: staff
robots:
  - name: plain
    rights:
      - "on": shop
        permissions: [repository:pull]
labels:
  - name: plain
upstreams:
  - name: plain
    url: http://127.0.0.1:9
    type: docker-registry
    private_address: true
roles:
  - name: plain
    permissions: [repository:pull]
trust:
  - name: plain
    material: |-
      -----BEGIN PUBLIC KEY-----
      MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=
      -----END PUBLIC KEY-----
gates:
  - name: plain
    signed: [plain]
policies:
  - name: plain
default_retention:
  - name: nightly
    repositories: [nightly]
    newest: 3
scanners:
  - name: other
    url: http://127.0.0.1:9/other
    is_default: false
  - name: plain
    url: http://127.0.0.1:9
    is_default: true
providers:
  - name: plain
    issuer: https://127.0.0.1:9
    client_id: portolan
    own_redirect_uri: false
workloads:
  - name: plain
    issuer: https://127.0.0.1:9
    audience: registry
    claims: [sub=builds]
    robot: shop+ci
replication_rules:
  - name: plain
    to: plain
directories:
  - name: plain
    servers: [ldaps://127.0.0.1:9]
    base_dn: dc=example
projects:
  - name: cache
    proxy:
      upstreams: [plain]
      speed_kb: "800"
      allow: [library/*, tools/**]
      cache: "1GiB"
  - name: library
    public: true
  - name: shop
    quota: "10GiB"
    tag_fallback: false
    retention_schedule: weekly
    tag_home: shop-1
    auto_scan: true
    cve_allowlist: [CVE-2026-8]
    cve_allowlist_until: "2099-01-01"
    scanner: other
    members:
      - group: Shop staff
        role: plain
    grants:
      - user: plain
        role: developer
        repository: web/**
    robots:
      - name: ci
        days: 90
        permissions: [repository:pull, repository:push]
    labels:
      - name: stable
        color: "#2e7d32"
    trust:
      - name: own
        material: |-
          -----BEGIN PUBLIC KEY-----
          MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=
          -----END PUBLIC KEY-----
    webhooks:
      - name: plain
        url: http://127.0.0.1:9/in
        event_types: [PUSH_ARTIFACT]
    gates:
      - name: production
        mode: enforce
        signed: [own]
        grace: "14d"
    exceptions:
      - name: plain
        repository: till
        until: "NEXT-MONTH"
        reason: Not reachable
        cve: CVE-2026-1
    policies:
      - name: releases
        tags: ["1.10", v*]
        sites: [tier=store]
        schedule: "0 2 * * *"
        rate: "5MB/s"
    overrides:
      - name: plain
        repository: till
        tag: prod
        digest: sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
        sites: tier=store
    retention:
      - name: plain
    immutable:
      - name: plain
        tags: [v*]
