"""librdkafka with its defaults, for `bench loads`: keyed records at a fixed rate, and one group.

bench/loadpeer.go describes the lines that it reads and prints.
"""

import os
import struct
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer

DUE = struct.Struct("d")
PAUSE_SECONDS = 0.001


def fail(error: object) -> None:
    print(error, file=sys.stderr, flush=True)
    os._exit(1)


class Load:
    def __init__(self, line: str) -> None:
        self.job = dict(word.split("=", 1) for word in line.split())
        self.flowing = threading.Event()
        self.measuring = False
        self.stopped = False
        self.acknowledged = 0
        self.latencies: list[int] = []  # in microseconds

    def run(self) -> None:
        threads = [threading.Thread(target=work, daemon=True) for work in (self.consume, self.produce)]
        for thread in threads:
            thread.start()
        self.flowing.wait()
        print("flowing", flush=True)
        input()
        before = self.acknowledged
        self.measuring = True
        input()
        self.measuring = False
        records = self.acknowledged - before
        self.stopped = True
        for thread in threads:
            thread.join()
        print(records, *self.latencies, flush=True)

    def consume(self) -> None:
        consumer = Consumer({"bootstrap.servers": self.job["addr"], "group.id": self.job["topic"]})
        consumer.subscribe([self.job["topic"]])
        while not self.stopped:
            values = [value for message in consumer.consume(20, 0.005) if not message.error() and (value := message.value())]
            if values:
                self.flowing.set()
            if values and self.measuring:
                self.latencies.append(round((time.monotonic() - DUE.unpack_from(values[0])[0]) * 1e6))
        consumer.close()

    def delivered(self, error: KafkaError | None, _: Message) -> None:
        if error:
            fail(error)
        self.acknowledged += 1

    def produce(self) -> None:
        producer = Producer({"bootstrap.servers": self.job["addr"], "on_delivery": self.delivered})
        topic = self.job["topic"]
        producer.list_topics(topic, 10)
        rest = os.urandom(int(self.job["bytes"]) - DUE.size)
        interval = 1 / int(self.job["rate"])
        due = time.monotonic()
        sent = 0
        while not self.stopped:
            now = time.monotonic()
            if not self.measuring:  # so that the measurement begins without a backlog
                due = max(due, now - 4 * PAUSE_SECONDS)
            while due <= now:
                producer.produce(topic, DUE.pack(due) + rest, b"key-%d" % (sent * 7919 % 100_003))
                due += interval
                sent += 1
            producer.poll(0)
            time.sleep(PAUSE_SECONDS)
        producer.flush(10)


if __name__ == "__main__":
    threading.excepthook = lambda failure: fail(failure.exc_value)
    for job in sys.stdin:
        Load(job).run()
