# Three brokers that name only ZooKeeper, in the manner of cp-kafka. The first to start becomes the controller.
x-broker: &broker
  image: localhost/ottla
  depends_on:
    zookeeper: { condition: service_healthy }
  environment:
    KAFKA_ZOOKEEPER_CONNECT: zookeeper:22181/shop
    OTTLA_BALANCE: "on"
  healthcheck:
    test: nc -z localhost 9092 && pgrep -f 'kafk[a]' && kafka-topics --list --zookeeper zookeeper:22181
    interval: 2s

services:
  zookeeper:
    image: localhost/ottla
    environment:
      ZOOKEEPER_CLIENT_PORT: 22181
    healthcheck:
      test: echo ruok | nc localhost 22181 | grep imok && zkServer.sh status
      interval: 2s
  red: { <<: *broker, volumes: ["red:/var/lib/kafka/data"] }
  green: { <<: *broker, volumes: ["green:/var/lib/kafka/data"] }
  blue: { <<: *broker, volumes: ["blue:/var/lib/kafka/data"] }
  setup:
    image: localhost/ottla
    depends_on: [red, green, blue]
    command: >
      bash -c "cub kafka-ready -b red:9092 3 60 &&
      kafka-topics --bootstrap-server red:9092 --create --if-not-exists --topic orders --replication-factor 3"
volumes: { red: {}, green: {}, blue: {} }
