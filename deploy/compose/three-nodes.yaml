# One site of three nodes behind a balancer at 127.0.0.1:5000, on your PostgreSQL and your bucket. See ../README.md.
x-locked: &locked
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *locked
  image: ${PORTOLAN_IMAGE:-portolan}
  stop_grace_period: 90s
  secrets: [site.key]
  environment:
    PORTOLAN__CLUSTER__DATABASE: ${DATABASE:?set it to the URL of an empty database}
    PORTOLAN__STORAGE__BUCKET: ${BUCKET:?set it to s3://NAME/PREFIX}
    PORTOLAN__STORAGE__KEY: /run/secrets/site.key
    # Before you publish the port to other machines, let the balancer end TLS.
    PORTOLAN__HTTP__PLAIN: "true"
    # The networks from which Docker gives the balancer its address.
    PORTOLAN__HTTP__TRUSTED_PROXIES: 172.16.0.0/12,192.168.0.0/16
    # Empty: the first leader makes one up and prints it once.
    PORTOLAN_ADMIN_PASSWORD: ${PORTOLAN_ADMIN_PASSWORD:-}
    # From your shell.
    AWS_ACCESS_KEY_ID:
    AWS_SECRET_ACCESS_KEY:
    AWS_REGION:
    AWS_ENDPOINT_URL:
  healthcheck:
    test: [CMD, portolan, project, list]
    interval: 3s
    start_period: 1m

services:
  node1: {<<: *node, hostname: node1, volumes: ["node1:/var/lib/portolan"]}
  node2: {<<: *node, hostname: node2, volumes: ["node2:/var/lib/portolan"]}
  node3: {<<: *node, hostname: node3, volumes: ["node3:/var/lib/portolan"]}
  balancer:
    <<: *locked
    image: haproxy:lts
    command: [haproxy, -db, -f, /haproxy.cfg]
    ports: ["127.0.0.1:5000:5000"]
    volumes: ["./haproxy.cfg:/haproxy.cfg:ro"]
    depends_on:
      node1: {condition: service_healthy}

secrets:
  site.key:
    file: ${SITE_KEY:?set it to the absolute path of the key file}

volumes:
  node1:
  node2:
  node3:
