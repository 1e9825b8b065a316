"""Commits, aborts, is fenced, and commits again with librdkafka, each time with an offset."""

import sys

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

server, topic = sys.argv[1:3]
consumer = Consumer({"bootstrap.servers": server, "group.id": topic})


def start() -> Producer:
    producer = Producer({"bootstrap.servers": server, "transactional.id": topic})
    producer.init_transactions()
    return producer


def write(producer: Producer, value: str, offset: int) -> Producer:
    producer.begin_transaction()
    producer.produce(topic, value.encode())
    producer.flush()
    producer.send_offsets_to_transaction([TopicPartition(topic, 0, offset)], consumer.consumer_group_metadata())
    return producer


def committed() -> int:
    return int(consumer.committed([TopicPartition(topic, 0)])[0].offset)


first = start()
write(first, "committed", 1).commit_transaction()
write(first, "aborted", 2).abort_transaction()
write(first, "fenced", 3)
second = start()
try:
    first.commit_transaction()
    sys.exit("a fenced producer has committed")
except KafkaException as refusal:
    assert refusal.args[0].code() == KafkaError._FENCED, refusal
assert committed() == 1
write(second, "last", 4).commit_transaction()
assert committed() == 4
consumer.close()
