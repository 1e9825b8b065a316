package otlp

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	metricspb "go.opentelemetry.io/proto/otlp/metrics/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// The columns have the names that the Collector's exporter for ClickHouse gives them, where it has them. Every field of the protocol
// has one. Each table begins with its time.
const (
	logColumns = `Timestamp timestamp(ns, UTC), SeverityText string, SeverityNumber int32, Body string, LogAttributes map<string, string>,
		TraceId string, SpanId string, TraceFlags int64, EventName string, ObservedTimestamp timestamp(ns, UTC), DroppedAttributesCount int64`
	spanColumns = `Timestamp timestamp(ns, UTC), TraceId string, SpanId string, ParentSpanId string, TraceState string, SpanName string,
		SpanKind string, Duration int64, StatusCode string, StatusMessage string, SpanAttributes map<string, string>,
		Events list<struct<Timestamp timestamp(ns, UTC), Name string, Attributes map<string, string>, DroppedAttributesCount int64>>,
		Links list<struct<TraceId string, SpanId string, TraceState string, Attributes map<string, string>, Flags int64, DroppedAttributesCount int64>>,
		Flags int64, DroppedAttributesCount int64, DroppedEventsCount int64, DroppedLinksCount int64, SpanType string`
	pointColumns = `TimeUnix timestamp(ns, UTC), StartTimeUnix timestamp(ns, UTC), MetricName string, MetricType string, MetricUnit string,
		MetricDescription string, Attributes map<string, string>, Flags int64, AggregationTemporality string, IsMonotonic bool,
		Value float64, IntValue int64, Count uint64, Sum float64, Min float64, Max float64, BucketCounts list<uint64>, ExplicitBounds list<float64>,
		Scale int32, ZeroCount uint64, ZeroThreshold float64, PositiveOffset int32, PositiveBucketCounts list<uint64>, NegativeOffset int32,
		NegativeBucketCounts list<uint64>, ValueAtQuantiles list<struct<Quantile float64, Value float64>>,
		Exemplars list<struct<TimeUnix timestamp(ns, UTC), Value float64, IntValue int64, TraceId string, SpanId string, FilteredAttributes map<string, string>>>,
		MetricMetadata map<string, string>`
	originColumns = `ServiceName string, ResourceAttributes map<string, string>, ScopeName string, ScopeVersion string, ScopeAttributes map<string, string>,
		ResourceSchemaUrl string, ScopeSchemaUrl string, ResourceDroppedAttrCount int64, ScopeDroppedAttrCount int64,
		ResourceEntities list<struct<Type string, IdKeys list<string>, DescriptionKeys list<string>, SchemaUrl string>>`
)

var schemas = sync.OnceValue(func() (all [signalCount]*arrow.Schema) {
	for signal, columns := range []string{logColumns, spanColumns, pointColumns} {
		var err error
		if all[signal], err = arrowtext.ParseSchema(columns + ", " + originColumns); err != nil {
			panic(err) // the texts are constants
		}
	}
	return all
})

// TimeColumn returns the column of a schema, which [Rows] has made, that says when each row happened. It is empty if there is none.
func TimeColumn(schema *arrow.Schema) string {
	for _, own := range schemas() {
		if name := own.Field(0).Name; schema.HasField(name) {
			return name
		}
	}
	return ""
}

// Rows collects a row for each log record, span and data point of some requests. The zero value is ready for use.
type Rows struct {
	tables [signalCount]table
	// Bytes estimates the size of all rows.
	Bytes int64
}

// Part is the rows of one signal.
type Part struct {
	Rows arrow.RecordBatch
	// Index has the request of each row.
	Index []int32
}

type table struct {
	builder *array.RecordBuilder
	index   []int32

	// The fields below describe the request that is being added.
	request int32
	arrival uint64 // ns since 1970
	origin  []any  // the values of originColumns
}

// Add appends the rows of a request in Protobuf or JSON, or none if it fails. Those without a time get arrivalMs.
func (r *Rows) Add(index int32, request []byte, arrivalMs int64) (rows int, err error) {
	var signal Signal
	if isJSON(request) {
		request, signal, err = FromJSON(request)
	} else {
		signal = signalOf(request)
	}
	if err != nil {
		return 0, fmt.Errorf("not a request of OTLP: %w", err)
	}
	var rowBytes int64
	messages, err := eachItem(request, signal, func(it item) error {
		rowBytes += it.rowBytes()
		return it.flaw()
	})
	if err := cmp.Or(err, checkCost(messages, rowBytes)); err != nil {
		return 0, fmt.Errorf("not a usable request of OTLP: %w", err)
	}
	if messages == 0 {
		return 0, errors.New("not a request of OTLP: it has no resources")
	}
	message := signal.newMessage()
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(request, message); err != nil {
		return 0, fmt.Errorf("not a request of OTLP: %w", err)
	}
	t := &r.tables[signal]
	if t.builder == nil {
		t.builder = array.NewRecordBuilder(memory.DefaultAllocator, schemas()[signal])
	}
	t.request = index
	t.arrival = uint64(max(arrivalMs, 0)) * 1e6
	before := len(t.index)
	switch m := message.(type) {
	case *logspb.LogsData:
		t.addLogs(m)
	case *tracepb.TracesData:
		t.addSpans(m)
	case *metricspb.MetricsData:
		t.addMetrics(m)
	}
	r.Bytes += rowBytes
	return len(t.index) - before, nil
}

// Finish returns the rows of each signal that has some.
func (r *Rows) Finish() (parts []Part) {
	for i := range r.tables {
		if t := &r.tables[i]; len(t.index) > 0 {
			parts = append(parts, Part{Rows: t.builder.NewRecordBatch(), Index: t.index})
		}
	}
	return parts
}

func (t *table) setOrigin(resource *resourcepb.Resource, resourceSchema string, scope *commonpb.InstrumentationScope, scopeSchema string) {
	attributes := attributesOf(resource.GetAttributes())
	service := ""
	if at := slices.IndexFunc(attributes, func(a attribute) bool { return a.key == "service.name" }); at >= 0 {
		service = attributes[at].value
	}
	var entities [][]any
	for _, e := range resource.GetEntityRefs() {
		entities = append(entities, []any{e.Type, e.IdKeys, e.DescriptionKeys, e.SchemaUrl})
	}
	t.origin = []any{
		service, attributes, scope.GetName(), scope.GetVersion(), attributesOf(scope.GetAttributes()), resourceSchema, scopeSchema,
		int64(resource.GetDroppedAttributesCount()), int64(scope.GetDroppedAttributesCount()), entities,
	}
}

// addRow takes the values of the signal's own columns.
func (t *table) addRow(values ...any) {
	for i, value := range values {
		appendValue(t.builder.Field(i), value)
	}
	for i, value := range t.origin {
		appendValue(t.builder.Field(len(values)+i), value)
	}
	t.index = append(t.index, t.request)
}

// timeOf returns null for the time 0, which stands for an unknown one.
func timeOf(nanos uint64) any {
	if nanos == 0 {
		return nil
	}
	return arrow.Timestamp(nanos)
}

// nameOf returns the name of an enumeration's value, or its number if that is unknown.
func nameOf[E ~int32](value E, names ...string) string {
	if value < 0 || int(value) >= len(names) {
		return strconv.Itoa(int(value))
	}
	return names[value]
}

func (t *table) addLogs(data *logspb.LogsData) {
	for _, resource := range data.ResourceLogs {
		for _, scope := range resource.ScopeLogs {
			if len(scope.LogRecords) > 0 {
				t.setOrigin(resource.Resource, resource.SchemaUrl, scope.Scope, scope.SchemaUrl)
			}
			for _, l := range scope.LogRecords {
				t.addRow(timeOf(cmp.Or(l.TimeUnixNano, l.ObservedTimeUnixNano, t.arrival)), l.SeverityText, int32(l.SeverityNumber), textOf(l.Body),
					attributesOf(l.Attributes), hex.EncodeToString(l.TraceId), hex.EncodeToString(l.SpanId), int64(l.Flags), l.EventName,
					timeOf(l.ObservedTimeUnixNano), int64(l.DroppedAttributesCount))
			}
		}
	}
}

func (t *table) addSpans(data *tracepb.TracesData) {
	for _, resource := range data.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			if len(scope.Spans) > 0 {
				t.setOrigin(resource.Resource, resource.SchemaUrl, scope.Scope, scope.SchemaUrl)
			}
			for _, s := range scope.Spans {
				t.addSpan(s)
			}
		}
	}
}

func (t *table) addSpan(s *tracepb.Span) {
	var events, links [][]any
	for _, e := range s.Events {
		events = append(events, []any{timeOf(e.TimeUnixNano), e.Name, attributesOf(e.Attributes), int64(e.DroppedAttributesCount)})
	}
	for _, l := range s.Links {
		links = append(links, []any{
			hex.EncodeToString(l.TraceId), hex.EncodeToString(l.SpanId), l.TraceState, attributesOf(l.Attributes), int64(l.Flags), int64(l.DroppedAttributesCount),
		})
	}
	var duration any
	if s.StartTimeUnixNano != 0 && s.EndTimeUnixNano != 0 {
		duration = int64(s.EndTimeUnixNano) - int64(s.StartTimeUnixNano)
	}
	t.addRow(timeOf(cmp.Or(s.StartTimeUnixNano, s.EndTimeUnixNano, t.arrival)), hex.EncodeToString(s.TraceId), hex.EncodeToString(s.SpanId),
		hex.EncodeToString(s.ParentSpanId), s.TraceState, s.Name, nameOf(s.Kind, "Unspecified", "Internal", "Server", "Client", "Producer", "Consumer"),
		duration, nameOf(s.Status.GetCode(), "Unset", "Ok", "Error"), s.Status.GetMessage(), attributesOf(s.Attributes), events, links,
		int64(s.Flags), int64(s.DroppedAttributesCount), int64(s.DroppedEventsCount), int64(s.DroppedLinksCount), s.Type)
}

// appendValue takes nil, or the Go type of the builder's values. A list of structs is a slice of their fields' values.
func appendValue(b array.Builder, value any) {
	switch v := value.(type) {
	case nil:
		b.AppendNull()
	case string:
		b.(*array.StringBuilder).Append(v)
	case bool:
		b.(*array.BooleanBuilder).Append(v)
	case int32:
		b.(*array.Int32Builder).Append(v)
	case int64:
		b.(*array.Int64Builder).Append(v)
	case uint64:
		b.(*array.Uint64Builder).Append(v)
	case float64:
		b.(*array.Float64Builder).Append(v)
	case arrow.Timestamp:
		b.(*array.TimestampBuilder).Append(v)
	case []string:
		beginList(b).(*array.StringBuilder).AppendValues(v, nil)
	case []uint64:
		beginList(b).(*array.Uint64Builder).AppendValues(v, nil)
	case []float64:
		beginList(b).(*array.Float64Builder).AppendValues(v, nil)
	case []attribute:
		entries := b.(*array.MapBuilder)
		entries.Append(true)
		for _, a := range v {
			entries.KeyBuilder().(*array.StringBuilder).Append(a.key)
			entries.ItemBuilder().(*array.StringBuilder).Append(a.value)
		}
	case [][]any:
		structs := beginList(b).(*array.StructBuilder)
		for _, fields := range v {
			structs.Append(true)
			for i, field := range fields {
				appendValue(structs.FieldBuilder(i), field)
			}
		}
	default:
		panic("otlp: a value has the type of no column")
	}
}

func beginList(b array.Builder) (elements array.Builder) {
	list := b.(*array.ListBuilder)
	list.Append(true)
	return list.ValueBuilder()
}
