# A cluster that survives the loss of any node. The host connects to localhost:19092, containers to kafka-1:9092.
x-node: &node
  image: localhost/ottla
  read_only: true
  healthcheck:
    test: [CMD, ottla, health]
    interval: 2s
x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_LISTENERS: INSIDE://:9092,CONTROLLER://:9093,OUTSIDE://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT,OUTSIDE:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  OTTLA_BALANCE: "on"

services:
  kafka-1:
    <<: *node
    ports: ["127.0.0.1:19092:9094"]
    volumes: ["kafka-1:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-1:9092,OUTSIDE://localhost:19092
  kafka-2:
    <<: *node
    ports: ["127.0.0.1:29092:9094"]
    volumes: ["kafka-2:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-2:9092,OUTSIDE://localhost:29092
  kafka-3:
    <<: *node
    ports: ["127.0.0.1:39092:9094"]
    volumes: ["kafka-3:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-3:9092,OUTSIDE://localhost:39092
volumes: { kafka-1: {}, kafka-2: {}, kafka-3: {} }
