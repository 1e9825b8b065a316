"""Sends a span, a log record and metrics with OpenTelemetry's SDK, which its usual variables configure, for interop/page/http_test.go."""

from opentelemetry.exporter.otlp.proto.http.log_exporter import OTLPLogExporter
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.logs import SeverityNumber
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.id_generator import RandomIdGenerator
from opentelemetry.trace import SpanKind

START_NS = 1_769_846_400_000_000_001


class ManualTraceID(RandomIdGenerator):
    """Gives the trace the id that the manual looks up."""

    def generate_trace_id(self) -> int:
        return 0x5B8EFFF798038103D269B633813FC60C


def main() -> None:
    traces = TracerProvider(id_generator=ManualTraceID())
    traces.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    span = traces.get_tracer("shop").start_span("GET", kind=SpanKind.SERVER, attributes={"http.route": "/py"}, start_time=START_NS)
    span.record_exception(ValueError("no stock"))
    span.end(START_NS + 5_000_000)
    traces.shutdown()

    logs = LoggerProvider()
    logs.add_log_record_processor(BatchLogRecordProcessor(OTLPLogExporter()))
    logs.get_logger("shop").emit(timestamp=START_NS, body="failed", severity_number=SeverityNumber.ERROR, attributes={"tries": 3, "tags": ["a", "b"]})
    logs.shutdown()

    metrics = MeterProvider(metric_readers=[PeriodicExportingMetricReader(OTLPMetricExporter(), export_interval_millis=3_600_000)])
    meter = metrics.get_meter("shop")
    meter.create_counter("orders").add(2**53 + 1)
    meter.create_histogram("latency").record(7.5)
    metrics.shutdown()


if __name__ == "__main__":
    main()
