// Usage: kafka/kafkajs_zones.js SERVERS TOPIC RECORDS SIZE CLIENT_ID produce|consume [RACK]
// Writes keyed records, or reads them all in a new group, with the defaults of kafkajs.
const { randomBytes, randomUUID } = require('crypto');
const { Kafka, logLevel } = require('kafkajs');

const [servers, topic, records, size, clientId, mode, rackId] = process.argv.slice(2);
const kafka = new Kafka({ clientId, brokers: servers.split(','), logLevel: logLevel.ERROR });
const recordsPerSend = 100; // kafkajs makes no batches of its own

async function produce() {
  const producer = kafka.producer();
  await producer.connect();
  for (let first = 0; first < Number(records); first += recordsPerSend) {
    const messages = Array.from({ length: recordsPerSend }, (_, i) => ({ key: String(first + i), value: randomBytes(Number(size)) }));
    await producer.send({ topic, messages });
  }
  await producer.disconnect();
}

async function consume() {
  const consumer = kafka.consumer({ groupId: randomUUID(), rackId });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  const seen = new Set();
  await new Promise((resolve, reject) => {
    /** @param {{message: {key: Buffer}}} delivery */
    const eachMessage = async ({ message }) => {
      seen.add(message.key.toString());
      if (seen.size === Number(records)) resolve(undefined);
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
}

(mode === 'produce' ? produce() : consume()).catch((error) => {
  console.error(error);
  process.exit(1);
});
