// Consumers with a chosen fault, by KafkaJS; see ../consumers.py.
'use strict';

const readline = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { Kafka, logLevel } = require('kafkajs');

const BAD_OFFSET = 20;
const running = new Map();

async function start(clientId, groupId, topic, behaviour) {
  const kafka = new Kafka({ clientId, brokers: process.argv[2].split(','), logLevel: logLevel.ERROR });
  const timeouts = { overrun: { sessionTimeout: 6000 }, block: { rebalanceTimeout: 300000 } }[behaviour];
  const consumer = kafka.consumer({ groupId, ...timeouts });
  const autoCommit = ['auto', 'latest'].includes(behaviour);
  running.set(clientId, consumer);

  async function eachMessage({ partition, message, heartbeat }) {
    const offset = Number(message.offset);
    if (autoCommit) return;
    if (offset === BAD_OFFSET) {
      // KafkaJS sends no heartbeats in the background.
      while (behaviour === 'block') await sleep(1000).then(heartbeat).catch(() => {});
      if (['crash', 'overrun', 'seek'].includes(behaviour)) {
        await sleep(behaviour === 'overrun' ? 8000 : 1000);
        consumer.seek({ topic, partition, offset: message.offset });
        if (behaviour === 'crash') consumer.disconnect().then(() => start(clientId, groupId, topic, behaviour));
        return;
      }
    }
    if (behaviour === 'slow') await sleep(1000);
    const metadata = behaviour === 'oversize' ? 'x'.repeat(5000) : null;
    await consumer.commitOffsets([{ topic, partition, offset: String(offset + 1), metadata }]).catch(() => {});
    if (behaviour === 'pause' && offset === BAD_OFFSET - 1) consumer.pause([{ topic }]);
  }

  await consumer.connect();
  // An application that only logs this error goes on without the topic.
  await consumer.subscribe({ topics: [topic], fromBeginning: behaviour !== 'latest' }).catch(console.error);
  await consumer.run({ autoCommit, eachMessage });
}

readline
  .createInterface({ input: process.stdin })
  .on('line', (line) => {
    const [command, ...words] = line.split(' ');
    (command === 'start' ? start(...words) : running.get(words[0]).disconnect()).catch(console.error);
  })
  .on('close', () => process.exit(0));
