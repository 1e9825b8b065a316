package decode

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// wellKnown returns the node for a message of google.protobuf that stands for one value, and nil for any other.
func (c *protoCompiler) wellKnown(name string, message protoreflect.MessageDescriptor, at place) *protoNode {
	if message.FullName().Parent() != "google.protobuf" {
		return nil
	}
	n := &protoNode{kind: protoreflect.MessageKind, path: at.path, cuts: c.guide.use == forView || at.coarse}
	switch message.Name() {
	case "Timestamp":
		n.column = c.timeColumn(name, arrow.FixedWidthTypes.Timestamp_us, arrow.FixedWidthTypes.Timestamp_ns, at)
		n.convert = n.addTimestamp
	case "Duration":
		n.column = c.timeColumn(name, arrow.FixedWidthTypes.Duration_us, arrow.FixedWidthTypes.Duration_ns, at)
		n.convert = n.addDuration
	case "Struct", "Value", "ListValue":
		n.column = newColumn(jsonTextField(name, arrow.Metadata{}))
		n.convert = func(data []byte, a *allowance) error { return n.addDynamic(message.Name(), data, a) }
	case "DoubleValue", "FloatValue", "Int64Value", "UInt64Value", "Int32Value", "UInt32Value", "BoolValue", "StringValue", "BytesValue":
		if message.Fields().Len() != 1 || message.Fields().Get(0).Message() != nil {
			return nil
		}
		wrapper := c.fieldsOf(c.membersOf(alone(message), place{}), func(string) place { return place{} }, 0)
		n.column, n.convert = wrapper.fields[0].column, wrapper.addFields
		n.column.field.Name = name
	default:
		return nil
	}
	return n
}

// timeColumn counts microseconds until a value needs more, as nanoseconds would not reach the years 1 and 9999, which are common
// placeholders.
func (c *protoCompiler) timeColumn(name string, micros, nanos arrow.DataType, at place) *column {
	t := c.guide.forms[at.path]
	switch {
	case t != nil:
	case c.guide.use == forPrinting, at.is(arrow.STRING):
		t = arrow.BinaryTypes.String
	case at.countsNanoseconds():
		t = nanos
	default:
		t = micros
	}
	return newColumn(nullable(name, t, arrow.Metadata{}))
}

// addTime adds a valid timestamp or duration to a column of one of the two types.
func (n *protoNode) addTime(seconds int64, nanos int32, inMicros, inNanos arrow.DataType, a *allowance) error {
	const nanosecondsRange = math.MaxInt64/int64(time.Second) - 1 // in seconds
	fitsMicros, fitsNanos := nanos%1e3 == 0, max(seconds, -seconds) <= nanosecondsRange
	hasMicros := n.column.field.Type == inMicros
	switch {
	case hasMicros && (fitsMicros || n.cuts):
		n.column.add64(uint64(seconds*1e6 + int64(nanos/1e3)))
		a.cut = a.cut || !fitsMicros
		return nil
	case !hasMicros && fitsNanos:
		n.column.add64(uint64(seconds*1e9 + int64(nanos)))
		return nil
	}
	reason := fmt.Sprintf("%d seconds and %d nanoseconds do not fit %s", seconds, nanos, n.column.field.Type)
	inexact := &inexactError{path: n.path, needs: arrow.BinaryTypes.String, reason: reason}
	if fitsMicros {
		inexact.needs = inMicros
	} else if fitsNanos {
		inexact.needs = inNanos
	}
	return inexact
}

func secondsAndNanos(data []byte) (seconds int64, nanos int32, err error) {
	for len(data) > 0 {
		number, wire, v, rest, err := cutField(data)
		switch {
		case err != nil:
			return 0, 0, err
		case number <= 2 && wire != protowire.VarintType:
			return 0, 0, fmt.Errorf("a time has the wire type %d", wire)
		case number == 1:
			seconds = int64(v.bits)
		case number == 2:
			nanos = int32(v.bits)
		}
		data = rest
	}
	return seconds, nanos, nil
}

func (n *protoNode) addTimestamp(data []byte, a *allowance) error {
	seconds, nanos, err := secondsAndNanos(data)
	switch t := (timestamppb.Timestamp{Seconds: seconds, Nanos: nanos}); {
	case err != nil:
		return err
	case !t.IsValid():
		return fmt.Errorf("%d seconds and %d nanoseconds are out of range for a timestamp", seconds, nanos)
	case n.column.layout == layoutBytes:
		addBytes(n.column, t.AsTime().Format(time.RFC3339Nano))
	default:
		return n.addTime(seconds, nanos, arrow.FixedWidthTypes.Timestamp_us, arrow.FixedWidthTypes.Timestamp_ns, a)
	}
	return nil
}

func (n *protoNode) addDuration(data []byte, a *allowance) error {
	seconds, nanos, err := secondsAndNanos(data)
	switch d := (durationpb.Duration{Seconds: seconds, Nanos: nanos}); {
	case err != nil:
		return err
	case !d.IsValid():
		return fmt.Errorf("%d seconds and %d nanoseconds are out of range for a duration", seconds, nanos)
	case n.column.layout == layoutBytes:
		sign := ""
		if seconds < 0 || nanos < 0 {
			sign, seconds, nanos = "-", -seconds, -nanos
		}
		text := strings.TrimRight(fmt.Sprintf("%s%d.%09d", sign, seconds, nanos), "0")
		addBytes(n.column, strings.TrimSuffix(text, ".")+"s")
	default:
		return n.addTime(seconds, nanos, arrow.FixedWidthTypes.Duration_us, arrow.FixedWidthTypes.Duration_ns, a)
	}
	return nil
}

// addDynamic adds a Struct, ListValue or Value as the JSON that it stands for.
func (n *protoNode) addDynamic(name protoreflect.Name, data []byte, a *allowance) error {
	const heapBytesPerByte = 48 // two bytes on the wire can be a Value
	if err := a.spend(len(data) * heapBytesPerByte); err != nil {
		return err
	}
	value := &structpb.Value{}
	var target proto.Message = value
	switch name {
	case "Struct":
		value = structpb.NewStructValue(&structpb.Struct{})
		target = value.GetStructValue()
	case "ListValue":
		value = structpb.NewListValue(&structpb.ListValue{})
		target = value.GetListValue()
	}
	if err := (proto.UnmarshalOptions{RecursionLimit: 3 * maxRecursion}).Unmarshal(data, target); err != nil {
		return err
	}
	text, err := json.Marshal(value.AsInterface())
	if err != nil {
		return err
	}
	addBytes(n.column, text)
	a.bytes += len(data) * heapBytesPerByte
	return a.spend(len(text))
}
