# `docker compose up` builds Ottla from this clone, and starts one node. After a change of the source, add --build.
#
#   broker           localhost:9092, and kafka:9092 for other services of this file
#   console          http://localhost:9404/console/
#   schema registry  http://localhost:9404
services:
  kafka:
    build: .
    image: localhost/ottla
    pull_policy: never
    # Neither port asks for a login, so only this machine may reach them.
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9404:9404"]
    environment:
      OTTLA_HTTP_ANONYMOUS_ENABLE: "true"
    volumes: ["records:/var/lib/kafka/data"]
    healthcheck:
      test: [CMD, ottla, health]
      interval: 2s
      start_period: 1m
volumes:
  records:
