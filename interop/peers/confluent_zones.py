"""Usage: confluent_zones.py SERVERS TOPIC RECORDS SIZE produce|assign|MEMBERS

Writes keyed records in zone-1, or reads them all: alone, or as a group whose members take turns among three zones.
"""

import sys

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaException,
    Producer,
    TopicPartition,
)


def produce(servers: str, topic: str, records: int, size: int) -> None:
    producer = Producer({"bootstrap.servers": servers, "client.id": "writer,rack=zone-1", "enable.idempotence": True, "linger.ms": 100})
    errors: list[object] = []
    for i in range(records):
        producer.produce(topic, bytes(size), str(i), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors != [None] * records:
        sys.exit(f"not every record was delivered: {[e for e in errors if e][:1]}")


def open_consumer(servers: str, topic: str, mode: str, zone: str) -> Consumer:
    consumer = Consumer(
        {
            "bootstrap.servers": servers,
            "client.id": f"reader-in-{zone}",
            "client.rack": zone,
            "group.id": f"{topic}-{mode}",
            "auto.offset.reset": "earliest",
        }
    )
    if mode == "assign":
        partitions = consumer.list_topics(topic).topics[topic].partitions
        consumer.assign([TopicPartition(topic, p, OFFSET_BEGINNING) for p in partitions])
    else:
        consumer.subscribe([topic])
    return consumer


def consume(servers: str, topic: str, records: int, mode: str) -> None:
    members = 1 if mode == "assign" else int(mode)
    consumers = [open_consumer(servers, topic, mode, f"zone-{i % 3 + 1}") for i in range(members)]
    seen: set[bytes | None] = set()
    while len(seen) < records:
        for consumer in consumers:
            for message in consumer.consume(1000, 0.05):
                if message.error():
                    raise KafkaException(message.error())
                seen.add(message.key())
    for consumer in consumers:
        consumer.close()


if __name__ == "__main__":
    if sys.argv[5] == "produce":
        produce(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
    else:
        consume(sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[5])
