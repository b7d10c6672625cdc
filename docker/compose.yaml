# A cluster on one machine: docker compose -f docker/compose.yaml up --build, then psql -h 127.0.0.1 -U postgres
name: partita

x-node: &node
  image: partita
  build:
    context: ..
    dockerfile: docker/Dockerfile
  restart: unless-stopped
  # A worker writes a checkpoint before it goes.
  stop_grace_period: 60s

x-worker: &worker
  <<: *node
  depends_on:
    catalog:
      condition: service_healthy
  healthcheck: &node-health
    test: ["CMD", "healthy", "node", "7400"]
    interval: 5s
    timeout: 3s
    start_period: 30s

services:
  catalog:
    <<: *node
    command: ["catalog", "--rpc", "0.0.0.0:7400"]
    volumes: ["catalog:/var/lib/partita/data"]
    healthcheck: *node-health

  worker1:
    <<: *worker
    command: ["worker", "--rpc", "0.0.0.0:7400", "--join", "catalog:7400", "--advertise", "worker1"]
    volumes: ["worker1:/var/lib/partita/data"]

  worker2:
    <<: *worker
    command: ["worker", "--rpc", "0.0.0.0:7400", "--join", "catalog:7400", "--advertise", "worker2"]
    volumes: ["worker2:/var/lib/partita/data"]

  worker3:
    <<: *worker
    command: ["worker", "--rpc", "0.0.0.0:7400", "--join", "catalog:7400", "--advertise", "worker3"]
    volumes: ["worker3:/var/lib/partita/data"]

  coordinator:
    <<: *node
    command: ["coordinator", "--listen", "0.0.0.0:5432", "--rpc", "0.0.0.0:7400", "--join", "catalog:7400", "--advertise", "coordinator"]
    # Only this machine reaches the port. Set PARTITA_PASSWORD before you publish it on another address.
    ports: ["127.0.0.1:5432:5432"]
    environment:
      PARTITA_PASSWORD: ${PARTITA_PASSWORD:-}
    depends_on:
      catalog:
        condition: service_healthy
      worker1:
        condition: service_healthy
      worker2:
        condition: service_healthy
      worker3:
        condition: service_healthy
    healthcheck:
      test: ["CMD", "healthy", "client", "5432"]
      interval: 5s
      timeout: 3s
      start_period: 30s

volumes:
  catalog:
  worker1:
  worker2:
  worker3:
