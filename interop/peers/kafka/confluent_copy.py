"""Copies one topic to another exactly once with librdkafka, as a group of one, until it has copied the value "end"."""

import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer

servers, source, target = sys.argv[1:4]
common = {"bootstrap.servers": servers, "reconnect.backoff.max.ms": 500}
# Without a reset policy, a position that the server no longer accepts is an error.
consumer = Consumer(common | {"group.id": "copy", "enable.auto.commit": False, "auto.offset.reset": "error"})
SEND_OFFSETS_SECONDS = 10


def retried(call: Callable[[], object]) -> None:
    while True:
        try:
            call()
            return
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise


def new_producer() -> Producer:
    """Aborts the transaction of the previous one."""
    created = Producer(common | {"transactional.id": "copy", "transaction.timeout.ms": 300_000})
    retried(created.init_transactions)
    return created


def rewind() -> None:
    for position in consumer.committed(consumer.assignment()):
        if position.offset < 0:
            position.offset = OFFSET_BEGINNING
        consumer.seek(position)


def send_offsets() -> None:
    """Raises TimeoutError if the producer is stuck.

    librdkafka 2.16 caches the group's coordinator, and keeps it when it removes a broker that the metadata no longer
    lists. It then sends nothing, and ignores the call's timeout.
    """
    sent: Future[None] = Future()

    def send(sender: Producer) -> None:
        try:
            sender.send_offsets_to_transaction(positions, group)
            sent.set_result(None)
        except KafkaException as failure:
            sent.set_exception(failure)

    positions = consumer.position(consumer.assignment())
    group = consumer.consumer_group_metadata()
    threading.Thread(target=send, args=[producer], daemon=True).start()
    sent.result(SEND_OFFSETS_SECONDS)


producer = new_producer()
consumer.subscribe([source])
ended = False
while not ended:
    records = consumer.consume(100, 0.1)
    if not records:
        continue
    producer.begin_transaction()
    try:
        for record in records:
            if record.error():
                sys.exit(f"reading: {record.error()}")
            producer.produce(target, record.value(), partition=record.partition() or 0)
        retried(send_offsets)
        retried(producer.commit_transaction)
        ended = any(record.value() == b"end" for record in records)
    except TimeoutError:
        print("replacing the producer", file=sys.stderr)
        producer = new_producer()
        rewind()
    except KafkaException as failure:
        if not failure.args[0].txn_requires_abort():
            raise
        print("aborting:", failure, file=sys.stderr)
        retried(producer.abort_transaction)
        rewind()
consumer.close()
