"""Logs in as alice with librdkafka, kafka-python and pyarrow, in every way that each has."""

import sys
import time
from pathlib import Path

import confluent_kafka as ck
import kafka
import pyarrow as pa
from pyarrow import flight

SSL, SASL_SSL, FLIGHT, CA, CERT, PASSWORD, TOKEN, EXPIRED = sys.argv[1:]


def raises(error, text, call, *args):
    try:
        call(*args)
    except error as e:
        assert text in str(e), e
    else:
        raise AssertionError(f"no error with {text!r}")


def librdkafka(settings):
    settings = {"bootstrap.servers": SASL_SSL, "security.protocol": "SASL_SSL", "ssl.ca.location": CA, **settings}
    producer, results = ck.Producer(settings), {}
    for topic in ("open", "secret"):
        producer.produce(topic, b"hello", on_delivery=lambda _, m: results.update({m.topic(): m}))
    assert producer.flush(60) == 0
    assert results["open"].error() is None
    assert results["secret"].error().code() == ck.KafkaError.TOPIC_AUTHORIZATION_FAILED
    consumer = ck.Consumer({"group.id": "g", "fetch.wait.max.ms": 10, **settings})
    consumer.assign([ck.TopicPartition("open", 0, results["open"].offset())])
    assert consumer.poll(60).value() == b"hello"
    consumer.close()


for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
    librdkafka({"sasl.mechanism": mechanism, "sasl.username": "alice", "sasl.password": PASSWORD})
    writer = kafka.KafkaProducer(
        bootstrap_servers=SASL_SSL,
        security_protocol="SASL_SSL",
        ssl_cafile=CA,
        sasl_mechanism=mechanism,
        sasl_plain_username="alice",
        sasl_plain_password=PASSWORD,
    )
    writer.send("open", b"hello").get(60)
    writer.close()
librdkafka({"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (TOKEN, time.time() + 600)})
librdkafka(
    {"bootstrap.servers": SSL, "security.protocol": "SSL", "ssl.certificate.location": CERT, "ssl.key.location": CERT}
)


def connect(**more):
    return flight.connect(f"grpc+tls://{FLIGHT}", tls_root_certs=Path(CA).read_bytes(), **more)


def round_trip(client, headers, table):
    options, rows = flight.FlightCallOptions(headers=headers), pa.table({"n": [1, 2, 3]})
    descriptor = flight.FlightDescriptor.for_path(table)
    put, _ = client.do_put(descriptor, rows.schema, options)
    put.write_table(rows)
    put.close()
    endpoints = client.get_flight_info(descriptor, options).endpoints
    assert all(location.uri.startswith(b"grpc+tls://") for e in endpoints for location in e.locations)
    assert sum(client.do_get(e.ticket, options).read_all().num_rows for e in endpoints) == 3


def bearer(token):
    return [(b"authorization", f"Bearer {token}".encode())]


plain, pem = connect(), Path(CERT).read_bytes()
session = [plain.authenticate_basic_token("alice", PASSWORD) for _ in range(200)][-1:]
round_trip(plain, session, "open_password")
round_trip(plain, bearer(TOKEN), "open_token")
round_trip(connect(cert_chain=pem, private_key=pem), [], "open_certificate")
raises(flight.FlightUnauthorizedError, "not authorized", round_trip, plain, session, "secret")
raises(flight.FlightUnauthenticatedError, "authentication required", round_trip, plain, [], "open_x")
raises(flight.FlightUnauthenticatedError, "expired", round_trip, plain, bearer(EXPIRED), "open_x")
raises(flight.FlightUnauthenticatedError, "invalid user name", plain.authenticate_basic_token, "alice", "wrong")
