# A replicated cluster on one machine: docker compose -f docker/compose.yaml up --build
# Then: psql "host=127.0.0.1,127.0.0.1,127.0.0.1 port=5432,5433,5434 user=postgres"
# The console: http://127.0.0.1:7480/
name: partita

x-node: &node
  image: partita
  build:
    context: ..
    dockerfile: docker/Dockerfile
  restart: unless-stopped
  # A node hands its groups over and writes a checkpoint before it goes.
  stop_grace_period: 60s
  environment:
    PARTITA_RPC: 0.0.0.0:7400
    PARTITA_HTTP: 0.0.0.0:7480
    # Only this machine reaches the published ports, and calls between nodes stay in this project's network. Before you publish a port on another
    # address, set PARTITA_PASSWORD; docs/operate/security.md describes TLS.
    PARTITA_INSECURE: "true"
    PARTITA_PASSWORD: ${PARTITA_PASSWORD:-}

# No node waits for another to be healthy: after a restart, none is before a majority runs.
services:
  node1:
    <<: *node
    # With an empty volume it founds a cluster. If it has lost its volume, add "--join", "node2:7400,node3:7400" before you start it.
    command: ["node", "--advertise", "node1"]
    ports: ["127.0.0.1:5432:5432", "127.0.0.1:7480:7480"]
    volumes: ["node1:/var/lib/partita/data"]

  node2:
    <<: *node
    command: ["node", "--advertise", "node2", "--join", "node1:7400,node3:7400"]
    ports: ["127.0.0.1:5433:5432", "127.0.0.1:7481:7480"]
    volumes: ["node2:/var/lib/partita/data"]

  node3:
    <<: *node
    command: ["node", "--advertise", "node3", "--join", "node1:7400,node2:7400"]
    ports: ["127.0.0.1:5434:5432", "127.0.0.1:7482:7480"]
    volumes: ["node3:/var/lib/partita/data"]

volumes:
  node1:
  node2:
  node3:
