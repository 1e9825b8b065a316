package laketable

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
)

// PartitionField is an entry of a table's partitioning.
type PartitionField struct {
	Column string
	// Period is "hour", "day" or "month", in UTC, or empty for the column's own value.
	Period string
}

// Partition has a file's value of each partition field as text, or nil for null. Dates and periods are counts since 1970.
type Partition []*string

func (p Partition) equal(other Partition) bool {
	return slices.EqualFunc(p, other, func(a, b *string) bool { return a == b || (a != nil && b != nil && *a == *b) })
}

var (
	transforms = map[string]iceberg.Transform{
		"": iceberg.IdentityTransform{}, "hour": iceberg.HourTransform{}, "day": iceberg.DayTransform{}, "month": iceberg.MonthTransform{},
	}
	notInAvroNames = regexp.MustCompile(`^[0-9]|[^A-Za-z0-9_]`)
)

// declaredPartitions leaves out uint64 columns, which are decimals in Iceberg: engines misread such partition values.
// The bounds of each file, which has one value, let engines skip as much. Stored specs lack these columns, and a spec never changes.
func (d Definition) declaredPartitions() []PartitionField {
	return slices.DeleteFunc(slices.Clone(d.PartitionBy), func(by PartitionField) bool {
		fields, ok := d.newest().Schema.FieldsByName(by.Column)
		return ok && fields[0].Type.ID() == arrow.UINT64
	})
}

// partitionSpec names each field so that Avro accepts it, and no column but its own source has the same name.
func partitionSpec(def Definition) (iceberg.PartitionSpec, error) {
	version, taken := def.newest(), map[string]bool{}
	var fields []iceberg.PartitionField
	for i, by := range def.declaredPartitions() {
		source, err := version.Select([]string{by.Column})
		if err != nil {
			return iceberg.PartitionSpec{}, err
		}
		name := notInAvroNames.ReplaceAllString(by.Column, "_")
		if by.Period != "" {
			name += "_" + by.Period
		}
		for taken[name] || (version.Schema.HasField(name) && (name != by.Column || by.Period != "")) {
			name += "_"
		}
		taken[name] = true
		fields = append(fields, iceberg.PartitionField{
			SourceIDs: []int{int(source.Fields[0])}, FieldID: iceberg.PartitionDataIDStart + i, Name: name, Transform: transforms[by.Period],
		})
	}
	return iceberg.NewPartitionSpec(fields...), nil
}

// leadingPartition returns the partition of the first of a bucket's rows, and how many rows in a row have it. They differ
// only where a bucket has both nulls and the text that stands for null in partition keys.
func leadingPartition(rows arrow.RecordBatch, partitionBy []PartitionField) (Partition, int64) {
	partition, length := make(Partition, len(partitionBy)), int(rows.NumRows())
	for i, by := range partitionBy {
		column := rows.Column(rows.Schema().FieldIndices(by.Column)[0])
		for row := 1; row < length && column.NullN() > 0; row++ {
			if column.IsNull(row) != column.IsNull(0) {
				length = row
			}
		}
		if column.IsNull(0) {
			continue
		}
		partition[i] = new(partitionText(column, by))
	}
	return partition, int64(length)
}

func partitionText(column arrow.Array, by PartitionField) string {
	var t time.Time
	switch values := column.(type) {
	case *array.Date32:
		t = values.Value(0).ToTime()
	case *array.Timestamp:
		t = values.Value(0).ToTime(values.DataType().(*arrow.TimestampType).Unit)
	default:
		return strings.Clone(column.ValueStr(0)) // or it would keep the batch alive
	}
	count := laketypes.FloorDiv(t.Unix(), 24*60*60)
	switch by.Period {
	case "hour":
		count = laketypes.FloorDiv(t.Unix(), 60*60)
	case "month":
		count = int64(t.Year()-1970)*12 + int64(t.Month()-1)
	}
	// Only hours can be out of range, 245,000 years from 1970. The nearest value keeps filters on ranges right.
	return strconv.FormatInt(min(max(count, math.MinInt32), math.MaxInt32), 10)
}

// values returns a partition as iceberg-go takes it.
func (p Partition) values(fields []iceberg.NestedField) (map[int]any, error) {
	if len(p) != len(fields) {
		return nil, fmt.Errorf("a file has %d partition values instead of %d", len(p), len(fields))
	}
	values := map[int]any{}
	for i, f := range fields {
		values[f.ID] = nil
		if p[i] == nil {
			continue
		}
		value, err := parsePartitionValue(*p[i], f.Type)
		if err != nil {
			return nil, err
		}
		values[f.ID] = value
	}
	return values, nil
}

func parsePartitionValue(text string, t iceberg.Type) (any, error) {
	switch t.(type) {
	case iceberg.StringType:
		return text, nil
	case iceberg.BooleanType:
		return strconv.ParseBool(text)
	case iceberg.Int64Type:
		return strconv.ParseInt(text, 10, 64)
	case iceberg.DateType:
		n, err := strconv.ParseInt(text, 10, 32)
		return iceberg.Date(n), err
	}
	n, err := strconv.ParseInt(text, 10, 32)
	return int32(n), err
}

// partitionOf is the inverse of [Partition.values].
func partitionOf(values map[int]any) Partition {
	partition := make(Partition, len(values))
	for i := range partition {
		switch value := values[iceberg.PartitionDataIDStart+i].(type) {
		case nil:
		case iceberg.Date:
			partition[i] = new(strconv.Itoa(int(value)))
		default:
			partition[i] = new(fmt.Sprint(value))
		}
	}
	return partition
}
