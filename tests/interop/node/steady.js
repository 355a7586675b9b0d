// Produces and consumes with the default settings of kafkajs or of Confluent's client, until it is killed.
'use strict';

const [library, bootstrap, topic] = process.argv.slice(2);

function clients() {
  if (library === 'kafkajs') {
    const kafka = new (require('kafkajs').Kafka)({ brokers: [bootstrap] });
    return [kafka.producer(), kafka.consumer({ groupId: topic })];
  }
  const { Kafka } = require('@confluentinc/kafka-javascript').KafkaJS;
  const kafka = new Kafka({ 'bootstrap.servers': bootstrap });
  return [kafka.producer(), kafka.consumer({ 'group.id': topic })];
}

async function main() {
  const [producer, consumer] = clients();
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topics: [topic] });
  await consumer.run({ eachMessage: async () => {} });
  for (let number = 0; ; number++) {
    await producer.send({ topic, messages: [{ key: String(number), value: 'value' }] });
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}

main();
