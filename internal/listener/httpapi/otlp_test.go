package httpapi

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	metricspb "go.opentelemetry.io/proto/otlp/metrics/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/otlp"
)

// fillRandomly gives every field of a message a value, down to some depth.
func fillRandomly(m protoreflect.Message, random *rand.Rand, depth int) {
	fields := m.Descriptor().Fields()
	for _, i := range random.Perm(fields.Len()) { // the last member of a oneof stays
		f := fields.Get(i)
		switch {
		case f.Message() != nil && depth == 0:
		case f.IsList():
			list := m.Mutable(f).List()
			for range 1 + random.IntN(2) {
				list.Append(randomValue(f, list.NewElement(), random, depth))
			}
		default:
			m.Set(f, randomValue(f, m.NewField(f), random, depth))
		}
	}
}

func randomValue(f protoreflect.FieldDescriptor, empty protoreflect.Value, random *rand.Rand, depth int) protoreflect.Value {
	switch empty.Interface().(type) {
	case bool:
		return protoreflect.ValueOf(random.IntN(2) == 0)
	case int32:
		return protoreflect.ValueOf(int32(random.Uint32()))
	case int64:
		return protoreflect.ValueOf(int64(random.Uint64()))
	case uint32:
		return protoreflect.ValueOf(random.Uint32())
	case uint64:
		return protoreflect.ValueOf(random.Uint64() >> 1)
	case float64:
		return protoreflect.ValueOf(random.NormFloat64())
	case string:
		return protoreflect.ValueOf(fmt.Sprintf("é\"\n%d", random.IntN(3)))
	case []byte:
		return protoreflect.ValueOf(binary.BigEndian.AppendUint64(nil, random.Uint64()))
	case protoreflect.EnumNumber:
		return protoreflect.ValueOf(protoreflect.EnumNumber(random.IntN(f.Enum().Values().Len() + 1)))
	}
	fillRandomly(empty.Message(), random, depth-1)
	return empty
}

var idInJSON = regexp.MustCompile(`(?i)"(trace|span|parentSpan)Id":\s*"[^"]*"`)

// inOTLPJSON returns Protobuf's JSON with hex ids.
func inOTLPJSON(t *testing.T, m proto.Message, enumNumbers bool) []byte {
	text, err := protojson.MarshalOptions{UseEnumNumbers: enumNumbers}.Marshal(m)
	require.NoError(t, err)
	return idInJSON.ReplaceAllFunc(text, func(member []byte) []byte {
		parts := strings.Split(string(member), `"`)
		id, err := base64.StdEncoding.DecodeString(parts[3])
		require.NoError(t, err)
		return fmt.Appendf(nil, "%q:%q", parts[1], hex.EncodeToString(id))
	})
}

func rowsOf(t *testing.T, requests ...[]byte) (texts []string) {
	var rows otlp.Rows
	for _, request := range requests {
		_, err := rows.Add(0, request, 1)
		require.NoError(t, err)
	}
	for _, part := range rows.Finish() {
		for i := range int(part.Rows.NumRows()) {
			texts = append(texts, string(arrowtext.AppendJSONRow(nil, part.Rows, i)))
		}
	}
	return texts
}

func TestOTLP_JSONAndSplitRequestsGiveTheRowsOfTheWhole(t *testing.T) {
	for seed := range uint64(6) {
		for signal, sent := range map[otlp.Signal]proto.Message{otlp.Logs: &logspb.LogsData{}, otlp.Traces: &tracepb.TracesData{}, otlp.Metrics: &metricspb.MetricsData{}} {
			fillRandomly(sent.ProtoReflect(), rand.New(rand.NewPCG(seed, 0)), 8)
			text := inOTLPJSON(t, sent, seed%2 == 0)
			request, found, err := otlp.FromJSON(text)
			require.NoError(t, err)
			require.Equal(t, signal, found)
			decoded := sent.ProtoReflect().New().Interface()
			require.NoError(t, proto.Unmarshal(request, decoded))
			require.True(t, proto.Equal(sent, decoded), "seed %d, %s", seed, signal)

			const limit = 6000
			var parts [][]byte
			rejected, err := otlp.Split(request, signal, limit, func(part []byte) error {
				require.LessOrEqual(t, len(part), limit)
				parts = append(parts, part)
				return nil
			})
			require.NoError(t, err)
			require.NoError(t, rejected.Reason)
			require.NotEmpty(t, parts)
			require.Equal(t, rowsOf(t, text), rowsOf(t, parts...))
		}
	}
}

// eachScalar visits the fields below a message that are set and are no messages, each under a path without positions.
func eachScalar(m protoreflect.Message, path string, visit func(path string, m protoreflect.Message, f protoreflect.FieldDescriptor)) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		below := path + "." + string(f.Name())
		switch {
		case !m.Has(f):
		case f.Message() == nil:
			visit(below, m, f)
		case f.IsList():
			list := m.Get(f).List()
			eachScalar(list.Get(list.Len()-1).Message(), below, visit) // of attributes with one key, the last counts
		default:
			eachScalar(m.Get(f).Message(), below, visit)
		}
	}
}

func TestOTLP_EveryFieldThatIsSentChangesTheRows(t *testing.T) {
	rowsOfMessage := func(m proto.Message) []string {
		request, err := proto.Marshal(m)
		require.NoError(t, err)
		return rowsOf(t, request)
	}
	checked := map[string]bool{}
	for seed := range uint64(30) {
		for _, sent := range []proto.Message{&logspb.LogsData{}, &tracepb.TracesData{}, &metricspb.MetricsData{}} {
			fillRandomly(sent.ProtoReflect(), rand.New(rand.NewPCG(seed, 0)), 8)
			var whole []string
			eachScalar(sent.ProtoReflect(), "", func(path string, m protoreflect.Message, f protoreflect.FieldDescriptor) {
				// Only profiles have a table of strings, and the protocol tells receivers of other signals to ignore indexes into it.
				// Nested values are left out for speed.
				if checked[path] || strings.HasSuffix(path, "_strindex") || strings.Contains(path, ".values.") {
					return
				}
				checked[path] = true
				if whole == nil {
					whole = rowsOfMessage(sent)
				}
				value := m.Get(f)
				if f.IsList() {
					value.List().Append(value.List().Get(0))
				} else {
					m.Clear(f)
				}
				require.False(t, slices.Equal(whole, rowsOfMessage(sent)), "%s is in no column", path)
				if f.IsList() {
					value.List().Truncate(value.List().Len() - 1)
				} else {
					m.Set(f, value)
				}
			})
		}
	}
	require.Contains(t, checked, ".resource_metrics.scope_metrics.metrics.exponential_histogram.data_points.exemplars.trace_id")
}

func TestOTLP_ASmallRequestCannotMakeHugeRows(t *testing.T) {
	large := &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: strings.Repeat("x", 1<<20)}}
	request, err := proto.Marshal(&logspb.LogsData{ResourceLogs: []*logspb.ResourceLogs{{
		Resource:  &resourcepb.Resource{Attributes: []*commonpb.KeyValue{{Key: "k", Value: large}}},
		ScopeLogs: []*logspb.ScopeLogs{{LogRecords: slices.Repeat([]*logspb.LogRecord{{}}, 100_000)}},
	}}})
	require.NoError(t, err)
	_, err = new(otlp.Rows).Add(0, request, 1)
	require.ErrorContains(t, err, "smaller batches")
}

func TestOTLP_TextThatIsNotUTF8CostsOnlyTheRowsThatHaveIt(t *testing.T) {
	const bad = `"attributes": [{"key": "k", "value": {"stringValue": "caf` + "\xe9" + `"}}]`
	for _, c := range []struct {
		request        string
		kept, rejected int
	}{
		{`{"resourceLogs": [{"scopeLogs": [{"logRecords": [{}, {` + bad + `}, {}]}]}]}`, 2, 1},
		{`{"resourceLogs": [{"resource": {` + bad + `}, "scopeLogs": [{"logRecords": [{}, {}]}]}, {"scopeLogs": [{"logRecords": [{}]}]}]}`, 1, 2},
		{`{"resourceSpans": [{"scopeSpans": [{"spans": [{"kind": 1, "events": [{` + bad + `}]}, {"kind": 1}]}]}]}`, 1, 1},
		{`{"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "a", "sum": {"dataPoints": [{}, {` + bad + `}, {}]}}]}]}]}`, 2, 1},
		{`{"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "` + "\xe9" + `", "gauge": {"dataPoints": [{}, {` + bad + `}]}}]}]}]}`, 0, 2},
	} {
		request, signal, err := otlp.FromJSON([]byte(c.request))
		require.NoError(t, err)
		var parts [][]byte
		rejected, err := otlp.Split(request, signal, 1<<20, func(part []byte) error {
			parts = append(parts, part)
			return nil
		})
		require.NoError(t, err)
		require.EqualValues(t, c.rejected, rejected.Rows, c.request)
		require.ErrorContains(t, rejected.Reason, "is not UTF-8")
		require.Len(t, rowsOf(t, parts...), c.kept, c.request)
	}
}

func FuzzOTLP(f *testing.F) {
	f.Add([]byte(`{"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"arrayValue": {"values": [{"doubleValue": "NaN"}]}}}]}]}]}`))
	f.Add([]byte("\n\x06\x12\x04\x12\x02\x30\x02"))
	f.Fuzz(func(t *testing.T, request []byte) {
		var rows otlp.Rows
		added, _ := rows.Add(0, request, 1)
		for _, part := range rows.Finish() {
			added -= int(part.Rows.NumRows())
		}
		require.Zero(t, added)
		const limit = 100
		_, _ = otlp.Split(request, otlp.Traces, limit, func(part []byte) error {
			require.LessOrEqual(t, len(part), limit)
			return nil
		})
	})
}
