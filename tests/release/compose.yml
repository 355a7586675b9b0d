# Single nodes in the styles that apache/kafka, Confluent and Bitnami document. `x-client` says how the test connects.
x-kraft: &kraft
  CLUSTER_ID: c2VydmljZXMtb2YtdGVzdA
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 7@kafka:9099
  KAFKA_INTER_BROKER_LISTENER_NAME: IN-NET
  KAFKA_LOG_DIRS: /tmp/logs
  KAFKA_NODE_ID: 7
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: IN-NET://:9095,HOST://:9094,CONTROLLER://:9099
  KAFKA_ADVERTISED_LISTENERS: IN-NET://kafka:9095,HOST://localhost:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: IN-NET:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
x-bitnami: &bitnami
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9099
  KAFKA_CFG_NODE_ID: 0
  KAFKA_CFG_PROCESS_ROLES: controller,broker

services:
  no-settings:
    x-client: {address: "localhost:9092"}
  apache-plaintext:
    environment: *kraft
    x-client: {address: "localhost:9094"}
  apache-tls:
    environment:
      <<: *kraft
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: IN-NET:SSL,HOST:SSL,CONTROLLER:PLAINTEXT
      KAFKA_SSL_CLIENT_AUTH: required
      KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM: ""
      KAFKA_SSL_KEY_CREDENTIALS: password
      KAFKA_SSL_KEYSTORE_CREDENTIALS: password
      KAFKA_SSL_KEYSTORE_FILENAME: kafka.keystore.jks
      KAFKA_SSL_TRUSTSTORE_CREDENTIALS: password
      KAFKA_SSL_TRUSTSTORE_FILENAME: kafka.truststore.jks
    volumes: ["./secrets:/etc/kafka/secrets"]
    x-client: {address: "localhost:9094", protocol: SSL}
  apache-sasl:
    environment:
      <<: *kraft
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: IN-NET:SASL_PLAINTEXT,HOST:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf
      KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
      KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
    volumes: ["./secrets:/etc/kafka/secrets"]
    x-client: {address: "localhost:9094", protocol: SASL_PLAINTEXT}
  apache-file:
    environment: {KAFKA_NODE_ID: 7}
    volumes: ["./secrets:/mnt/shared/config"]
    x-client: {address: "localhost:9092", protocol: SASL_PLAINTEXT}
  confluent-kraft:
    environment:
      <<: *kraft
      KAFKA_JMX_HOSTNAME: localhost
      KAFKA_JMX_PORT: 9101
      KAFKA_LISTENERS: IN-NET://kafka:9095,HOST://0.0.0.0:9094,CONTROLLER://kafka:9099
    x-client: {address: "kafka:9095"}
  confluent-only-advertised:
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9095,PLAINTEXT_HOST://localhost:9094
      KAFKA_BROKER_ID: 7
      KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT_HOST:PLAINTEXT,PLAINTEXT:PLAINTEXT
      KAFKA_METRIC_REPORTERS: io.confluent.metrics.reporter.ConfluentMetricsReporter
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
    volumes: ["./data:/var/lib/kafka/data"]
    x-client: {address: "localhost:9094"}
  bitnami-plaintext:
    environment:
      <<: *bitnami
      KAFKA_CFG_LISTENERS: CONTROLLER://:9099,PLAINTEXT://:9095
    volumes: ["./data:/bitnami"]
    x-client: {address: "kafka:9095"}
  bitnami-sasl-tls:
    environment:
      <<: *bitnami
      KAFKA_CERTIFICATE_PASSWORD: store-secret
      KAFKA_CFG_ADVERTISED_LISTENERS: SASL_SSL://localhost:9094
      KAFKA_CFG_INTER_BROKER_LISTENER_NAME: SASL_SSL
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: SASL_SSL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT
      KAFKA_CFG_LISTENERS: CONTROLLER://:9099,SASL_SSL://:9094
      KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
      KAFKA_CLIENT_LISTENER_NAME: SASL_SSL
      KAFKA_CLIENT_PASSWORDS: other-secret,app-secret
      KAFKA_CLIENT_USERS: other,app
      KAFKA_CONTROLLER_PASSWORD: quorum-secret
      KAFKA_CONTROLLER_USER: quorum
      KAFKA_TLS_TYPE: JKS
    volumes: ["./secrets:/opt/bitnami/kafka/config/certs:ro", "./data:/bitnami/kafka"]
    x-client: {address: "localhost:9094", protocol: SASL_SSL}
