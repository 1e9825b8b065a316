// Package otlp reads the export requests of the OpenTelemetry protocol, in Protobuf and JSON. It cuts them into records of a topic,
// and turns those into rows.
//
// Decoded messages can take a hundred times their encoded size. So a request is first measured in its encoded form, which allocates
// almost nothing, and the generated types decode only what is known to be small enough.
package otlp

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"unicode/utf8"

	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	metricspb "go.opentelemetry.io/proto/otlp/metrics/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Signal is a kind of telemetry.
type Signal uint8

// The signals.
const (
	Logs Signal = iota
	Traces
	Metrics
	signalCount
)

func (s Signal) String() string { return [...]string{"logs", "traces", "metrics"}[s] }

// newMessage returns one that is encoded as the signal's export request is.
func (s Signal) newMessage() proto.Message {
	switch s {
	case Logs:
		return &logspb.LogsData{}
	case Traces:
		return &tracepb.TracesData{}
	}
	return &metricspb.MetricsData{}
}

// The requests of all signals list resources, a resource lists scopes, and a scope lists items: log records, spans or metrics.
const (
	resourcesField protowire.Number = 1
	scopesField    protowire.Number = 2
	itemsField     protowire.Number = 2
)

// Limits of one record.
const (
	maxDepth    = 100
	maxMessages = 1 << 20
	maxRowBytes = 32 << 20
	// rowOverhead is about what a row takes without its texts.
	rowOverhead = 256
	// messageOverhead is what an empty entity of a resource takes in each row.
	messageOverhead = 16
)

var errTooDeep = fmt.Errorf("messages are nested more than %d deep", maxDepth)

// shape is a message's descriptor, in a form that is quick to consult.
type shape struct {
	byNumber map[protowire.Number]*field
	byName   map[string]*field
	isRow    bool
}

type field struct {
	protoreflect.FieldDescriptor
	kind                     protoreflect.Kind
	message                  *shape
	isTime, isID, isMetadata bool
}

var requestShapes = sync.OnceValue(func() (all [signalCount]*shape) {
	known := map[protoreflect.FullName]*shape{}
	for s := range signalCount {
		all[s] = shapeOf(s.newMessage().ProtoReflect().Descriptor(), known)
	}
	return all
})

func shapeOf(m protoreflect.MessageDescriptor, known map[protoreflect.FullName]*shape) *shape {
	if s := known[m.FullName()]; s != nil {
		return s
	}
	name := string(m.Name())
	s := &shape{
		byNumber: map[protowire.Number]*field{}, byName: map[string]*field{},
		isRow: name == "LogRecord" || name == "Span" || strings.HasSuffix(name, "DataPoint"),
	}
	known[m.FullName()] = s
	for i := range m.Fields().Len() {
		d := m.Fields().Get(i)
		name := string(d.Name())
		f := &field{
			FieldDescriptor: d, kind: d.Kind(),
			isTime: strings.HasSuffix(name, "time_unix_nano"), isID: strings.HasSuffix(name, "_id"), isMetadata: name == "metadata",
		}
		if d.Message() != nil {
			f.message = shapeOf(d.Message(), known)
		}
		s.byNumber[d.Number()] = f
		s.byName[d.JSONName()] = f
		s.byName[name] = f
	}
	return s
}

// wireField is an encoded field. If it has a length, value is what follows that.
type wireField struct {
	number       protowire.Number
	kind         protowire.Type
	value, whole []byte
}

func (f wireField) isMessage(number protowire.Number) bool {
	return f.number == number && f.kind == protowire.BytesType
}

func eachField(message []byte, visit func(wireField) error) error {
	for len(message) > 0 {
		number, kind, tagBytes := protowire.ConsumeTag(message)
		if tagBytes < 0 {
			return protowire.ParseError(tagBytes)
		}
		valueBytes := protowire.ConsumeFieldValue(number, kind, message[tagBytes:])
		if valueBytes < 0 {
			return protowire.ParseError(valueBytes)
		}
		end := tagBytes + valueBytes
		f := wireField{number: number, kind: kind, value: message[tagBytes:end], whole: message[:end]}
		if kind == protowire.BytesType {
			f.value, _ = protowire.ConsumeBytes(f.value)
		}
		if err := visit(f); err != nil {
			return err
		}
		message = message[end:]
	}
	return nil
}

// cost is what decoding some messages takes.
type cost struct {
	messages, rows int
	// labelBytes counts the texts and metadata of the outermost message, which a metric repeats in each row.
	labelBytes int
	// flaw is the first value that no row can have.
	flaw error
}

// measure validates a message, and adds its cost.
func (c *cost) measure(message []byte, s *shape, depth int) error {
	if depth > maxDepth {
		return errTooDeep
	}
	c.messages++
	if s.isRow {
		c.rows++
	}
	return eachField(message, func(w wireField) error {
		f := s.byNumber[w.number]
		switch {
		case f == nil:
		case f.isTime && w.kind == protowire.Fixed64Type:
			nanos, _ := protowire.ConsumeFixed64(w.value)
			if nanos > math.MaxInt64 {
				c.flaw = cmp.Or(c.flaw, errBadTime)
			}
		case w.kind != protowire.BytesType:
		case f.message != nil:
			if f.isMetadata {
				c.labelBytes += len(w.whole)
			}
			return c.measure(w.value, f.message, depth+1)
		case f.kind == protoreflect.StringKind && c.flaw == nil && !utf8.Valid(w.value):
			c.flaw = fmt.Errorf("%s is not UTF-8", f.Name())
		case depth == 0:
			c.labelBytes += len(w.value)
		}
		return nil
	})
}

// parent is a resource or a scope without its children.
type parent struct {
	fields   []byte
	messages int
	flaw     error
}

// item is a log record, a span or a metric.
type item struct {
	resource, scope *parent
	encoded         []byte
	cost            cost
}

func (it *item) flaw() error { return cmp.Or(it.resource.flaw, it.scope.flaw, it.cost.flaw) }

// rowBytes estimates the size of its rows, each of which repeats the resource and the scope.
func (it *item) rowBytes() int64 {
	repeated := len(it.resource.fields) + len(it.scope.fields) + it.resource.messages*messageOverhead + it.cost.labelBytes + rowOverhead
	return int64(len(it.encoded)) + int64(it.cost.rows)*int64(repeated)
}

func readParent(message []byte, s *shape, children protowire.Number) (*parent, error) {
	p := &parent{}
	err := eachField(message, func(f wireField) error {
		if !f.isMessage(children) {
			p.fields = append(p.fields, f.whole...)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	var c cost
	err = c.measure(p.fields, s, 0)
	p.messages = c.messages
	p.flaw = c.flaw
	return p, err
}

func eachChild(message []byte, number protowire.Number, visit func([]byte) error) error {
	return eachField(message, func(f wireField) error {
		if f.isMessage(number) {
			return visit(f.value)
		}
		return nil
	})
}

func (s Signal) shapes() (resource, scope, item *shape) {
	resource = requestShapes()[s].byNumber[resourcesField].message
	scope = resource.byNumber[scopesField].message
	return resource, scope, scope.byNumber[itemsField].message
}

// eachItem validates a request in Protobuf, and visits its items. It returns the number of its messages.
func eachItem(request []byte, signal Signal, visit func(item) error) (messages int, err error) {
	resourceShape, scopeShape, itemShape := signal.shapes()
	err = eachChild(request, resourcesField, func(encoded []byte) error {
		resource, err := readParent(encoded, resourceShape, scopesField)
		if err != nil {
			return err
		}
		messages += resource.messages
		return eachChild(encoded, scopesField, func(encoded []byte) error {
			scope, err := readParent(encoded, scopeShape, itemsField)
			if err != nil {
				return err
			}
			messages += scope.messages
			return eachChild(encoded, itemsField, func(encoded []byte) error {
				it := item{resource: resource, scope: scope, encoded: encoded}
				if err := it.cost.measure(encoded, itemShape, 0); err != nil {
					return err
				}
				messages += it.cost.messages
				return visit(it)
			})
		})
	})
	return messages, err
}

// signalOfItem tells the signals apart by the wire types of their required fields. A span has times in fields 7 and 8, and a kind in
// field 6. Field 1 is a metric's name, a span's random trace id, or a log record's time.
func signalOfItem(encoded []byte) Signal {
	signal := Logs
	_ = eachField(encoded, func(f wireField) error { // what is malformed is found when it is measured
		isSpanTime := (f.number == 7 || f.number == 8) && f.kind == protowire.Fixed64Type
		switch {
		case isSpanTime, f.number == 6 && f.kind == protowire.VarintType, f.isMessage(1) && !utf8.Valid(f.value):
			signal = Traces
		case f.isMessage(1) && signal == Logs:
			signal = Metrics
		}
		return nil
	})
	return signal
}

// signalOf returns the signal of the first item of a request in Protobuf.
func signalOf(request []byte) (signal Signal) {
	errFound := errors.New("found")
	_ = eachChild(request, resourcesField, func(resource []byte) error { // likewise
		return eachChild(resource, scopesField, func(scope []byte) error {
			return eachChild(scope, itemsField, func(encoded []byte) error {
				signal = signalOfItem(encoded)
				return errFound
			})
		})
	})
	return signal
}
