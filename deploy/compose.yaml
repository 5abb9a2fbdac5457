# One node with the web console. Build the image first: see docs/deployment.md.
#
#   docker compose -f deploy/compose.yaml up
#
# Clients on the host use 127.0.0.1:9092, and other containers use ottla:9092. The listeners have
# no authentication, so the ports are published on loopback only. To get the console's link:
#
#   docker compose -f deploy/compose.yaml exec ottla cat ottla-data/console.url
name: ottla

services:
  ottla:
    image: ottla
    pull_policy: never
    restart: unless-stopped
    stop_grace_period: 60s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      OTTLA_LISTENERS: INTERNAL://:9092,HOST://:19092
      OTTLA_ADVERTISED_LISTENERS: INTERNAL://ottla:9092,HOST://127.0.0.1:9092
      OTTLA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT
      OTTLA_INTER_BROKER_LISTENER_NAME: INTERNAL
      OTTLA_CONSOLE: 0.0.0.0:8080
      OTTLA_CONSOLE_URL: http://localhost:8080
    ports:
      - 127.0.0.1:9092:19092
      - 127.0.0.1:9100:9100
      - 127.0.0.1:8080:8080
    volumes:
      - data:/var/lib/ottla

volumes:
  data:
