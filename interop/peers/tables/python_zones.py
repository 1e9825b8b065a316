"""Usage: tables/python_zones.py librdkafka|kafka-python|aiokafka SERVERS TOPIC RECORDS SIZE CLIENT_ID produce|consume [RACK]

Writes keyed records, or reads them all in a new group. Each client keeps its defaults, except that it reads from the start.
"""

import asyncio
import os
import sys
import uuid

import aiokafka
import confluent_kafka
import kafka

client, servers, topic, count, length, client_id, mode, *racks = sys.argv[1:]
records, size, group = int(count), int(length), str(uuid.uuid4())
keys = [str(i).encode() for i in range(records)]
python_settings = {"bootstrap_servers": servers.split(","), "client_id": client_id}
python_consumer_settings = {**python_settings, "group_id": group, "auto_offset_reset": "earliest"}
if racks:
    python_consumer_settings["client_rack"] = racks[0]


def run_librdkafka() -> None:
    settings = {"bootstrap.servers": servers, "client.id": client_id}
    if mode == "produce":
        producer = confluent_kafka.Producer(settings)
        errors: list[object] = []
        for key in keys:
            producer.produce(topic, os.urandom(size), key, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if errors != [None] * records:
            sys.exit(f"not every record was delivered: {[e for e in errors if e][:1]}")
        return
    consumer = confluent_kafka.Consumer({**settings, "group.id": group, "auto.offset.reset": "earliest", "client.rack": "".join(racks)})
    consumer.subscribe([topic])
    missing: set[bytes | None] = set(keys)
    while missing:
        for message in consumer.consume(1000, 0.05):
            if message.error():
                raise confluent_kafka.KafkaException(message.error())
            missing.discard(message.key())
    consumer.close()


def run_kafka_python() -> None:
    if mode == "produce":
        producer = kafka.KafkaProducer(**python_settings)
        for sent in [producer.send(topic, os.urandom(size), key) for key in keys]:
            sent.get()
        producer.close()
        return
    consumer = kafka.KafkaConsumer(topic, **python_consumer_settings)
    missing = set(keys)
    while missing:
        missing.discard(next(consumer).key)
    consumer.close()


async def produce_with_aiokafka(own_keys: list[bytes]) -> None:
    async with aiokafka.AIOKafkaProducer(**python_settings) as producer:
        await asyncio.gather(*[await producer.send(topic, os.urandom(size), key) for key in own_keys])


async def run_aiokafka() -> None:
    if mode == "produce":
        producers = 12  # each has only one small request in flight, which is too little to be staged
        await asyncio.gather(*[produce_with_aiokafka(keys[i::producers]) for i in range(producers)])
        return
    async with aiokafka.AIOKafkaConsumer(topic, **python_consumer_settings) as consumer:
        missing = set(keys)
        while missing:
            missing.discard((await consumer.getone()).key)


if client == "librdkafka":
    run_librdkafka()
elif client == "kafka-python":
    run_kafka_python()
else:
    asyncio.run(run_aiokafka())
