# One node at 127.0.0.1:5000. See ../README.md.
services:
  portolan:
    image: ${PORTOLAN_IMAGE:-portolan}
    restart: unless-stopped
    # The node's first words name the address to log in at.
    hostname: localhost
    ports: ["127.0.0.1:5000:5000"]
    environment:
      # Before you publish the port to other machines, set up HTTPS in its place.
      PORTOLAN__HTTP__PLAIN: "true"
      PORTOLAN__HTTP__DRAIN: 2s
      # Empty: the node makes one up and prints it once.
      PORTOLAN_ADMIN_PASSWORD: ${PORTOLAN_ADMIN_PASSWORD:-}
    volumes: ["data:/var/lib/portolan"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    healthcheck:
      test: [CMD, portolan, project, list]
      interval: 10s

volumes:
  data:
