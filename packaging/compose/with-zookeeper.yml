# A file for bitnami/zookeeper and bitnami/kafka. Only the names of the images differ.
services:
  zookeeper:
    image: localhost/ottla:bitnami
    ports: ["2181:2181"]
    environment:
      - ALLOW_ANONYMOUS_LOGIN=yes
  kafka:
    image: localhost/ottla:bitnami
    depends_on: [zookeeper]
    ports: ["9092:9092"]
    volumes: ["records:/bitnami"]
    environment:
      - KAFKA_BROKER_ID=1
      - KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper:2181
      - KAFKA_CFG_LISTENERS=PLAINTEXT://:9092
      - KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:9092
      - ALLOW_PLAINTEXT_LISTENER=yes
volumes:
  records:
