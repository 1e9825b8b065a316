"""confluent-kafka as an idempotent producer that does what its standard input says, a command a line.

usage: kafka/confluent_directed.py SERVER TOPIC [SETTING=VALUE...]

    produce PARTITION VALUE   sends a record without waiting
    flush                     prints the values that were reported as delivered since the last flush
    refresh                   asks for metadata, and prints "refreshed"
    commit GROUP              commits an offset in a transaction, and prints "committed"
"""

import sys

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

LIMIT_SECONDS = 60
OFFSETS_TIMEOUT_SECONDS = 2


def flush(producer: Producer) -> None:
    try:
        while len(producer) > 0:
            producer.poll(0.1)
    except (KafkaException, SystemError) as fatal:  # poll raises a fatal error of the producer
        print(fatal, file=sys.stderr)


def commit(producer: Producer, topic: str, group: str) -> None:
    member = Consumer({"group.id": group, "log_level": 0})  # never connects
    producer.begin_transaction()
    while True:
        try:
            producer.send_offsets_to_transaction(
                [TopicPartition(topic, 0, 0)], member.consumer_group_metadata(), OFFSETS_TIMEOUT_SECONDS
            )
            break
        except KafkaException as failure:
            if failure.args[0].txn_requires_abort():
                producer.abort_transaction(LIMIT_SECONDS)
                producer.begin_transaction()
            elif not failure.args[0].retriable():
                raise
    producer.commit_transaction(LIMIT_SECONDS)


def main(server: str, topic: str, *settings: str) -> None:
    delivered: list[str] = []

    def report(error: KafkaError | None, message: Message) -> None:
        if error is None:
            delivered.append((message.value() or b"").decode())

    given = dict(setting.split("=", 1) for setting in settings)
    producer = Producer({"bootstrap.servers": server, "enable.idempotence": True, "linger.ms": 0, **given})
    if "transactional.id" in given:
        producer.init_transactions(LIMIT_SECONDS)
    for line in sys.stdin:
        match line.split():
            case ["produce", partition, value]:
                producer.produce(topic, value, partition=int(partition), on_delivery=report)
            case ["flush"]:
                flush(producer)
                print(*sorted(delivered), flush=True)
                delivered.clear()
            case ["refresh"]:
                producer.list_topics(timeout=LIMIT_SECONDS)
                print("refreshed", flush=True)
            case ["commit", group]:
                commit(producer, topic, group)
                print("committed", flush=True)
            case _:
                raise ValueError(f"unknown command: {line}")


if __name__ == "__main__":
    main(*sys.argv[1:])
