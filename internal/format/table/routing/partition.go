package routing

import (
	"bytes"
	"encoding/binary"
	"net/url"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

const nullPartition = "__HIVE_DEFAULT_PARTITION__"

// periodLayouts formats the periods by which a timestamp can be partitioned, as Iceberg does in its paths.
var periodLayouts = map[string]string{"hour": "2006-01-02-15", "day": "2006-01-02", "month": "2006-01"}

// PartitionField is an entry of a table's partition_by.
type PartitionField struct {
	Column string
	// Period is "hour", "day" or "month", in UTC, or empty for the column's own value.
	Period string
}

// ParsePartitionField reads COLUMN or PERIOD(COLUMN). A column of the schema may be named like the latter.
func ParsePartitionField(text string, schema *arrow.Schema) PartitionField {
	period, rest, _ := strings.Cut(text, "(")
	column, closed := strings.CutSuffix(rest, ")")
	if !closed || periodLayouts[period] == "" || schema.HasField(text) {
		return PartitionField{Column: text}
	}
	return PartitionField{column, period}
}

// PartitionColumns returns the column of each entry of partition_by.
func PartitionColumns(partitionBy []string, schema *arrow.Schema) []string {
	columns := make([]string, len(partitionBy))
	for i, text := range partitionBy {
		columns[i] = ParsePartitionField(text, schema).Column
	}
	return columns
}

// Name is the field's name in partition keys.
func (f PartitionField) Name() string {
	if f.Period == "" {
		return f.Column
	}
	return f.Column + "_" + f.Period
}

// Accepts reports whether the field's column may have a type.
func (f PartitionField) Accepts(t arrow.DataType) bool {
	id := t.ID()
	if f.Period != "" {
		return id == arrow.TIMESTAMP || (id == arrow.DATE32 && f.Period != "hour")
	}
	return arrow.IsInteger(id) || id == arrow.STRING || id == arrow.LARGE_STRING || id == arrow.BOOL || id == arrow.DATE32
}

// partitionColumn gives the partition values of a batch's rows.
type partitionColumn struct {
	PartitionField
	array arrow.Array
	// cell returns bytes that are equal only for rows of the same value, and nil for null.
	cell func(row int) []byte
}

func newPartitionColumn(rows arrow.RecordBatch, text string) partitionColumn {
	c := partitionColumn{PartitionField: ParsePartitionField(text, rows.Schema())}
	c.array = rows.Column(rows.Schema().FieldIndices(c.Column)[0])
	if c.Period == "" {
		c.cell = rowcodec.Values(c.array)
		return c
	}
	var cell [8]byte
	c.cell = func(row int) []byte {
		if c.array.IsNull(row) {
			return nil
		}
		binary.BigEndian.PutUint64(cell[:], uint64(c.periodStart(row).Unix()))
		return cell[:]
	}
	return c
}

func (c partitionColumn) periodStart(row int) time.Time {
	var t time.Time
	switch values := c.array.(type) {
	case *array.Date32:
		t = values.Value(row).ToTime()
	case *array.Timestamp:
		t = values.Value(row).ToTime(values.DataType().(*arrow.TimestampType).Unit)
	}
	switch c.Period {
	case "hour":
		return t.Truncate(time.Hour)
	case "day":
		return t.Truncate(24 * time.Hour)
	}
	return time.Date(t.Year(), t.Month(), 1, 0, 0, 0, 0, time.UTC)
}

func (c partitionColumn) text(row int) string {
	switch {
	case c.array.IsNull(row):
		return nullPartition
	case c.Period != "":
		return c.periodStart(row).Format(periodLayouts[c.Period])
	}
	return url.PathEscape(c.array.ValueStr(row))
}

// partitioner formats each distinct partition key of a batch once.
type partitioner struct {
	columns []partitionColumn
	keys    map[string]string // by cells
	cells   []byte
	// lastCells and lastKey are the partition columns and the partition key of the previous row, since rows mostly come in runs of one partition.
	lastCells []byte
	lastKey   string
}

func newPartitioner(rows arrow.RecordBatch, partitionBy []string) *partitioner {
	p := &partitioner{keys: map[string]string{}}
	for _, text := range partitionBy {
		p.columns = append(p.columns, newPartitionColumn(rows, text))
	}
	return p
}

// CountPartitions returns how many partitions some rows belong to. They have the table's partition columns, with the table's types.
func CountPartitions(rows arrow.RecordBatch, partitionBy []string) int {
	p := newPartitioner(rows, partitionBy)
	for row := range int(rows.NumRows()) {
		p.key(row)
	}
	return len(p.keys)
}

func (p *partitioner) key(row int) string {
	p.cells = p.cells[:0]
	for _, column := range p.columns {
		p.cells = rowcodec.AppendCell(p.cells, column.cell(row))
	}
	if !bytes.Equal(p.cells, p.lastCells) {
		p.lastKey = p.findKey(row)
		p.cells, p.lastCells = p.lastCells, p.cells
	}
	return p.lastKey
}

func (p *partitioner) findKey(row int) string {
	if key, ok := p.keys[string(p.cells)]; ok {
		return key
	}
	parts := make([]string, len(p.columns))
	for i, column := range p.columns {
		parts[i] = url.PathEscape(column.Name()) + "=" + column.text(row)
	}
	key := strings.Join(parts, "/")
	p.keys[string(p.cells)] = key
	return key
}
