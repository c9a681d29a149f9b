# Three sites of one mesh at 127.0.0.1:5001, 5002 and 5003. The first start takes two invitations: see ../README.md.
x-site: &site
  image: ${PORTOLAN_IMAGE:-portolan}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: [CMD, portolan, project, list]
    interval: 3s
    start_period: 1m

x-environment: &environment
  PORTOLAN__HTTP__PLAIN: "true"
  PORTOLAN__HTTP__DRAIN: 2s
  PORTOLAN__MESH__LISTEN: 0.0.0.0:7420

services:
  hub:
    <<: *site
    ports: ["127.0.0.1:5001:5000"]
    volumes: ["hub:/var/lib/portolan"]
    environment:
      <<: *environment
      PORTOLAN__MESH__ADVERTISE: hub:7420
      PORTOLAN_ADMIN_PASSWORD: ${PORTOLAN_ADMIN_PASSWORD:-}
  north:
    <<: *site
    ports: ["127.0.0.1:5002:5000"]
    volumes: ["north:/var/lib/portolan"]
    environment:
      <<: *environment
      PORTOLAN__MESH__ADVERTISE: north:7420
      # Without an invitation the first start fails, rather than begin a mesh of its own. Later starts ignore the value.
      PORTOLAN__MESH__JOIN: ${NORTH_INVITATION:-missing}
  south:
    <<: *site
    ports: ["127.0.0.1:5003:5000"]
    volumes: ["south:/var/lib/portolan"]
    environment:
      <<: *environment
      PORTOLAN__MESH__ADVERTISE: south:7420
      PORTOLAN__MESH__JOIN: ${SOUTH_INVITATION:-missing}

volumes:
  hub:
  north:
  south:
