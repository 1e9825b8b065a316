package tablefile

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/metadata"
	"github.com/apache/arrow-go/v18/parquet/schema"
	"github.com/apache/thrift/lib/go/thrift"
)

const (
	int96Bytes     = 12
	arrowSchemaKey = "ARROW:schema"
)

// footer is the metadata of a Parquet file, with what arrow-go refuses or misreads restated in terms that it reads. Leaf
// columns are numbered depth first.
type footer struct {
	*metadata.FileMetaData
	int96     []int                  // leaves that are declared as 12 bytes instead
	durations map[int]arrow.DataType // leaves that are declared as int64 instead
	unknown   []string               // columns whose logical type was removed
}

// point sets an optional field of the Thrift structures, whose types arrow-go does not export.
func point[T, V ~int64](field **T, value V) { *field = new(T(value)) }

func allocate[T any](field **T) { *field = new(T) }

func readFooter(ctx context.Context, r *io.SectionReader) (*footer, error) {
	var tail [8]byte
	end := r.Size() - int64(len(tail))
	if _, err := r.ReadAt(tail[:], max(end, 0)); err != nil {
		return nil, errTruncated
	}
	size := int64(binary.LittleEndian.Uint32(tail[:]))
	switch magic := string(tail[4:]); {
	case magic == "PARE":
		return nil, errors.New("the file is encrypted")
	case magic != "PAR1" || size > min(end, maxAllocation):
		return nil, errors.New("the footer is missing")
	}
	encoded := make([]byte, size)
	if _, err := r.ReadAt(encoded, end-size); err != nil {
		return nil, err
	}
	// NewFileMetaData interprets the schema, so it must get the corrected one.
	f := &footer{FileMetaData: &metadata.FileMetaData{}, durations: map[int]arrow.DataType{}}
	allocate(&f.FileMetaData.FileMetaData)
	limits := &thrift.TConfiguration{MaxMessageSize: int32(min(size+1, 1<<30))}
	buffer := &thrift.TMemoryBuffer{Buffer: bytes.NewBuffer(encoded)}
	if err := f.Read(ctx, thrift.NewTCompactProtocolConf(buffer, limits)); err != nil {
		return nil, errors.New(err.Error()) // it may wrap io.EOF
	}
	f.restateLeaves()
	f.restateLists()
	f.restateDurations()
	encoded, err := f.Serialize(ctx)
	if err != nil {
		return nil, err
	}
	if f.FileMetaData, err = metadata.NewFileMetaData(encoded, nil); err != nil {
		return nil, err
	}
	f.SetSourceFileSize(r.Size())
	return f, nil
}

func (f *footer) restateLeaves() {
	leaf := 0
	for _, e := range f.GetSchema() {
		if e.LogicalType != nil && e.LogicalType.CountSetFieldsLogicalType() == 0 {
			e.LogicalType, f.unknown = nil, append(f.unknown, e.Name)
		}
		converted := schema.ConvertedTypes.None
		if e.ConvertedType != nil {
			converted = schema.ConvertedType(*e.ConvertedType)
		}
		if converted == schema.ConvertedTypes.JSON || converted == schema.ConvertedTypes.Enum ||
			(e.LogicalType != nil && (e.LogicalType.IsSetJSON() || e.LogicalType.IsSetENUM())) {
			e.LogicalType = nil
			point(&e.ConvertedType, schema.ConvertedTypes.UTF8)
		}
		if e.GetNumChildren() > 0 || e.Type == nil {
			continue
		}
		if parquet.Type(*e.Type) == parquet.Types.Int96 { // both types have the same encodings
			point(&e.Type, parquet.Types.FixedLenByteArray)
			e.TypeLength, f.int96 = new(int32(int96Bytes)), append(f.int96, leaf)
			for _, group := range f.RowGroups {
				if leaf < len(group.Columns) && group.Columns[leaf].MetaData != nil {
					group.Columns[leaf].MetaData.Type = *e.Type
				}
			}
		}
		leaf++
	}
}

// restateLists turns a two-level list of lists or maps into the three-level form. A required group adds no level to the data.
func (f *footer) restateLists() {
	elements := f.GetSchema()
	is := func(i int, converted schema.ConvertedType) bool {
		return elements[i].ConvertedType != nil && schema.ConvertedType(*elements[i].ConvertedType) == converted
	}
	isList := func(i int) bool {
		return is(i, schema.ConvertedTypes.List) || (elements[i].LogicalType != nil && elements[i].LogicalType.IsSetLIST())
	}
	repeated := func(i int) bool {
		return parquet.Repetition(elements[i].GetRepetitionType()) == parquet.Repetitions.Repeated
	}
	for i := 1; i+1 < len(elements); i++ {
		e := elements[i]
		if !isList(i-1) || !repeated(i) || e.GetNumChildren() != 1 || !repeated(i+1) || (!isList(i) && !is(i, schema.ConvertedTypes.Map)) {
			continue
		}
		middle := *e
		middle.Name, middle.ConvertedType, middle.LogicalType, middle.FieldID = "list", nil, nil, nil
		e.Name = "element"
		point(&e.RepetitionType, parquet.Repetitions.Required)
		elements = slices.Insert(elements, i, &middle)
	}
	f.FileMetaData.FileMetaData.Schema = elements
}

// restateDurations edits the Arrow schema that a writer has stored. One that cannot be read is removed: it only refines types.
func (f *footer) restateDurations() {
	for _, pair := range f.GetKeyValueMetadata() {
		if pair.Key != arrowSchemaKey {
			continue
		}
		var stored *arrow.Schema
		message, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(pair.GetValue(), "="))
		if err == nil {
			stored, err = flight.DeserializeSchema(message, &boundedAllocator{})
		}
		if err != nil {
			pair.Key = ""
			continue
		}
		fields := mapLeafTypes(stored.Fields(), func(leaf int, t arrow.DataType) arrow.DataType {
			if t.ID() != arrow.DURATION {
				return t
			}
			f.durations[leaf] = t
			return arrow.PrimitiveTypes.Int64
		})
		if len(f.durations) > 0 {
			pair.Value = new(base64.StdEncoding.EncodeToString(flight.SerializeSchema(arrow.NewSchema(fields, nil), &boundedAllocator{})))
		}
	}
}
