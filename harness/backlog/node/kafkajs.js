// A group consumer with default settings: CLIENT BOOTSTRAP GROUP. It prints each record's partition and offset,
// sleeps for HANDLER_MS after every 500 records, and closes at SIGTERM.
const { setTimeout: sleep } = require("node:timers/promises");
const { Kafka } = require("kafkajs");

async function read(bootstrap, groupId) {
  const logCreator = () => (entry) => console.error(JSON.stringify(entry.log));
  const consumer = new Kafka({ brokers: [bootstrap], logCreator }).consumer({ groupId });
  await consumer.connect();
  await consumer.subscribe({ topic: "backlog", fromBeginning: true });
  process.once("SIGTERM", () => consumer.disconnect().then(() => process.exit()));
  let handled = 0;
  await consumer.run({
    eachMessage: async ({ partition, message }) => {
      console.log(`${partition} ${message.offset}`);
      if (++handled % 500 === 0) await sleep(Number(process.env.HANDLER_MS ?? 0));
    },
  });
}

read(...process.argv.slice(3));
