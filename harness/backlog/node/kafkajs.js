// A group consumer with default settings: CLIENT BOOTSTRAP GROUP. It prints each record's partition and offset.
const { Kafka } = require("kafkajs");

async function read(bootstrap, groupId) {
  const logCreator = () => (entry) => console.error(JSON.stringify(entry.log));
  const consumer = new Kafka({ brokers: [bootstrap], logCreator }).consumer({ groupId });
  await consumer.connect();
  await consumer.subscribe({ topic: "backlog", fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ partition, message }) => console.log(`${partition} ${message.offset}`),
  });
}

read(...process.argv.slice(3));
