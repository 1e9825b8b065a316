package topictable

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	registered "github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// latestView is the view of TOPIC@typed, which has the columns of the latest schemas. Its tickets have the view ID or ID-KEYID, so
// that all of them give the same columns.
const latestView = "typed"

// typedView decodes records into the columns of a value schema and, if the topic has one, a key schema.
type typedView struct {
	name         string
	values, keys *decode.Projection
	columns      *arrow.Schema
	// warns means that the last column is _warning.
	warns bool
}

// cutWarning is not in _error, because the row has its values, and readers leave out rows with an error.
const cutWarning = "a time has lost its digits below a microsecond"

func (s topics) typedView(ctx context.Context, topic, view string) (*typedView, error) {
	value, key, err := s.viewSchemas(ctx, topic, view)
	if errors.Is(err, registered.ErrNotFound) {
		return nil, tableservice.Errorf(tableservice.NotFound,
			"a typed read needs a schema of the subject %q; register one, or use 'tidemark read kafka.%s --json' for plain JSON", topic+"-value", topic)
	}
	if err != nil {
		return nil, err
	}
	v := &typedView{name: fmt.Sprintf("%s@%d", topic, value.ID)}
	visible := s.visibleSchemas(topic)
	v.values, err = decode.NewProjection(visible, value, false)
	keyType := arrow.DataType(arrow.BinaryTypes.Binary)
	if key != nil && err == nil {
		v.name += fmt.Sprintf("-%d", key.ID)
		v.keys, err = decode.NewProjection(visible, key, true)
	}
	if err != nil {
		return nil, tableservice.Errorf(tableservice.Invalid, "%v", err)
	}
	if v.keys != nil {
		keyType, _ = v.keys.Type()
	}
	valueType, isRecord := v.values.Type()
	fields := []arrow.Field{{Name: "value", Type: valueType, Nullable: true}}
	if isRecord {
		fields = arrowcast.Children(valueType)
	}
	own := []arrow.Field{{Name: "error", Type: arrow.BinaryTypes.String, Nullable: true}, {Name: "key", Type: keyType, Nullable: true}}
	own = append(own, schema.Fields()[headersColumn:]...)
	v.warns = v.values.MayCut() || (v.keys != nil && v.keys.MayCut())
	if v.warns {
		own = append(own, arrow.Field{Name: "warning", Type: arrow.BinaryTypes.String, Nullable: true})
	}
	for _, f := range own {
		f.Name = "_" + f.Name
		for slices.ContainsFunc(fields, func(other arrow.Field) bool { return other.Name == f.Name }) {
			f.Name = "_" + f.Name
		}
		fields = append(fields, f)
	}
	v.columns = arrow.NewSchema(fields, nil)
	return v, nil
}

// visibleSchemas returns those that the records of a topic are decoded by. A producer can put any id into a record, and values and errors
// would show that schema's fields. A node that relays a read does not say for whom, so it gets only the topic's own subjects.
func (s topics) visibleSchemas(topic string) registered.Source {
	return s.schemas.Restricted(func(ctx context.Context, subject string) bool {
		own := subject == topic+"-value" || subject == topic+"-key"
		return own || (!auth.FromContext(ctx).IsNode() && s.sees(ctx, subject))
	})
}

// viewSchemas returns a nil key if the keys stay bytes.
func (s topics) viewSchemas(ctx context.Context, topic, view string) (value, key *registered.Schema, err error) {
	valueID, keyID, hasKey := strings.Cut(view, "-")
	if view == latestView {
		keyID, hasKey = latestView, true
	}
	value, err = s.subjectSchema(ctx, topic+"-value", valueID)
	if err != nil || !hasKey {
		return value, nil, err
	}
	key, err = s.subjectSchema(ctx, topic+"-key", keyID)
	if view == latestView && errors.Is(err, registered.ErrNotFound) {
		return value, nil, nil
	}
	return value, key, err
}

// subjectSchema takes only versions of the subject, as the right to read a topic is no right to see other schemas.
func (s topics) subjectSchema(ctx context.Context, subject, id string) (found *registered.Schema, err error) {
	number, notNumber := strconv.ParseInt(id, 10, 32)
	switch {
	case id == latestView:
		found, err = s.schemas.Latest(ctx, subject)
	case notNumber != nil:
		return nil, tableservice.Errorf(tableservice.Invalid, "a topic's name is followed by @typed or by @ and a schema id, not by %.40q", "@"+id)
	default:
		var member bool
		if member, err = s.schemas.InSubject(ctx, subject, int32(number)); err == nil && !member {
			return nil, tableservice.Errorf(tableservice.NotFound, "schema %d is not a version of the subject %q", number, subject)
		}
		if err == nil {
			found, err = s.schemas.ByID(ctx, int32(number))
		}
	}
	if errors.Is(err, registered.ErrNotFound) {
		return nil, err
	}
	return found, translate(err)
}

// typedLog is a partition with a row of decoded columns for each record.
type typedLog struct {
	topicLog
	view *typedView
}

func (l typedLog) Read(ctx context.Context, r tableservice.ReadRequest) (tableservice.ReadResult, error) {
	read, err := l.topicLog.Read(ctx, r)
	if err != nil || read.Rows == nil {
		return read, err
	}
	records := read.Rows
	if read.Rows, err = l.view.decode(ctx, records); err != nil {
		return tableservice.ReadResult{}, translate(err)
	}
	if decoded := read.Rows.NumRows(); decoded < records.NumRows() {
		read.Next = records.Column(offsetColumn).(*array.Int64).Value(int(decoded))
	}
	return read, nil
}

// decode returns the rows of the first records, as many as fit into maxRowBytes.
func (v *typedView) decode(ctx context.Context, records arrow.RecordBatch) (arrow.RecordBatch, error) {
	reasons := array.NewStringBuilder(memory.NewGoAllocator())
	warnings := array.NewStringBuilder(memory.NewGoAllocator())
	var unavailable error
	rows := 0
	for size := 0; rows < int(records.NumRows()) && size < maxRowBytes && unavailable == nil; rows++ {
		used, err := v.add(ctx, records, rows)
		size += used
		if v.values.Cut() || (v.keys != nil && v.keys.Cut()) {
			warnings.Append(cutWarning)
			size += len(cutWarning)
		} else {
			warnings.AppendNull()
		}
		if err == nil {
			reasons.AppendNull()
			continue
		}
		reasons.Append(strings.ToValidUTF8(err.Error(), "\uFFFD"))
		size += len(err.Error())
		if errors.Is(err, decode.ErrRegistry) {
			unavailable = err
		}
	}
	records = records.NewSlice(0, int64(rows))
	columns, keys := []arrow.Array{v.values.Finish()}, records.Column(keyColumn)
	if v.keys != nil {
		keys = v.keys.Finish()
	}
	if _, isRecord := v.values.Type(); isRecord {
		values := columns[0].(*array.Struct)
		columns = nil
		for i := range values.NumField() {
			columns = append(columns, values.Field(i))
		}
	}
	columns = slices.Concat(columns, []arrow.Array{reasons.NewArray(), keys}, records.Columns()[headersColumn:])
	if v.warns {
		columns = append(columns, warnings.NewArray())
	}
	return array.NewRecordBatch(v.columns, columns, int64(rows)), unavailable
}

// add decodes the key and value of a record, and returns about how many bytes they take.
func (v *typedView) add(ctx context.Context, records arrow.RecordBatch, row int) (int, error) {
	headers := idHeaders(records.Column(headersColumn).(*array.List), row)
	size, err := v.values.Add(ctx, decode.Record{Data: bytesAt(records.Column(valueColumn), row), Headers: headers})
	if v.keys == nil {
		return size, err
	}
	keySize, keyErr := v.keys.Add(ctx, decode.Record{Data: bytesAt(records.Column(keyColumn), row), Headers: headers})
	if keyErr != nil {
		err = errors.Join(err, fmt.Errorf("key: %w", keyErr))
	}
	return size + keySize, err
}

// bytesAt returns nil only for null.
func bytesAt(column arrow.Array, row int) []byte {
	if column.IsNull(row) {
		return nil
	}
	if value := column.(*array.Binary).Value(row); value != nil {
		return value
	}
	return []byte{}
}

func idHeaders(column *array.List, row int) (headers []batch.RecordHeader) {
	entries := column.ListValues().(*array.Struct)
	for at, end := column.ValueOffsets(row); at < end; at++ {
		if key := entries.Field(0).(*array.String).Value(int(at)); key == decode.KeyHeader || key == decode.ValueHeader {
			headers = append(headers, batch.RecordHeader{Key: key, Value: bytesAt(entries.Field(1), int(at))})
		}
	}
	return headers
}
