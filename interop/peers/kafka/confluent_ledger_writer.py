"""Runs the commands of the ledger's TxnPeer with librdkafka. Arguments: the servers, and the transactional id."""

import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

TIMEOUT_SECONDS = 60


class Writer:
    def __init__(self, servers: str, name: str) -> None:
        self._settings = {
            "bootstrap.servers": servers,
            "transactional.id": name,
            "connections.max.idle.ms": 10_000,  # without it, the client can hang after its group's coordinator was down
            "reconnect.backoff.max.ms": 500,
            "log_level": 0,
        }
        self._group = Consumer({"bootstrap.servers": servers, "group.id": name, "log_level": 0})
        self._producer = Producer(self._settings)

    def run(self, words: list[str]) -> None:
        match words:
            case ["init"]:
                self._producer = Producer(self._settings)
                self._producer.init_transactions(TIMEOUT_SECONDS)
            case ["begin"]:
                self._producer.begin_transaction()
            case ["send", topic, partition, key, value, header, content]:
                self._producer.produce(topic, decode(value), decode(key), int(partition), headers=[(header, decode(content))])
            case ["offset", topic, offset]:
                self._producer.flush(TIMEOUT_SECONDS)
                offsets = [TopicPartition(topic, 0, int(offset))]
                self._producer.send_offsets_to_transaction(offsets, self._group.consumer_group_metadata(), TIMEOUT_SECONDS)
            case ["commit"]:
                self._producer.commit_transaction(TIMEOUT_SECONDS)
            case ["abort"]:
                self._producer.abort_transaction(TIMEOUT_SECONDS)
            case _:
                raise ValueError(words)


def decode(text: str) -> bytes | None:
    return None if text == "-" else bytes.fromhex(text)


def main(servers: str, name: str) -> None:
    writer = Writer(servers, name)
    for line in sys.stdin:
        try:
            writer.run(line.split())
            print("ok", flush=True)
        except KafkaException as failure:
            print(str(failure).replace("\n", " "), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
