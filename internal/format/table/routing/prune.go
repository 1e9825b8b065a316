package routing

import (
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Pruner tells which buckets of a table can hold rows that match a filter.
type Pruner struct {
	predicate *filter.Predicate
	fields    []PartitionField
	types     []arrow.DataType // of the fields' columns
	buckets   map[int32]bool   // nil for all
}

// NewPruner takes a predicate for the table's newest schema, or nil.
func NewPruner(table *protocol.Table, predicate *filter.Predicate) *Pruner {
	p, schema, o := &Pruner{predicate: predicate}, table.Schema(), table.Options
	for _, text := range o.PartitionBy {
		field := ParsePartitionField(text, schema)
		p.fields = append(p.fields, field)
		p.types = append(p.types, schema.Field(schema.FieldIndices(field.Column)[0]).Type)
	}
	if len(o.BucketKey) == 0 {
		return p
	}
	if keys, listed := predicate.Keys(schema, o.BucketKey); listed {
		p.buckets = map[int32]bool{}
		for _, key := range keys {
			p.buckets[bucketOf(key, o.Buckets)] = true
		}
	}
	return p
}

// Prune returns the buckets that may match, and counts the others. They are ordered by partition.
func (p *Pruner) Prune(buckets []protocol.Placement) (kept []protocol.Placement, counters protocol.ScanCounters) {
	partitionMatches := true
	for i, b := range buckets {
		if b.PartitionKey != "" && (i == 0 || b.PartitionKey != buckets[i-1].PartitionKey) {
			partitionMatches = p.partitionMayMatch(b.PartitionKey)
			if partitionMatches {
				counters.Partitions++
			} else {
				counters.PartitionsSkipped++
			}
		}
		if partitionMatches && (p.buckets == nil || p.buckets[b.Bucket.Bucket]) {
			kept = append(kept, b)
		}
	}
	counters.Buckets, counters.BucketsSkipped = int64(len(kept)), int64(len(buckets)-len(kept))
	return kept, counters
}

func (p *Pruner) partitionMayMatch(key string) bool {
	if p.predicate == nil {
		return true
	}
	parts := strings.Split(key, "/")
	for i, field := range p.fields[:min(len(parts), len(p.fields))] {
		// Fields are tried alone and together, because a column can be in two, such as month(t) and day(t).
		stats := func(path []string) filter.Stats {
			at := i
			if path[0] != field.Column {
				at = p.fieldOf(path[0])
			}
			if at < 0 || at >= len(parts) {
				return filter.Stats{}
			}
			return p.fields[at].stats(parts[at], p.types[at])
		}
		if !p.predicate.MayMatch(stats) {
			return false
		}
	}
	return true
}

func (p *Pruner) fieldOf(column string) int {
	for i, field := range p.fields {
		if field.Column == column {
			return i
		}
	}
	return -1
}

// stats returns what a part of a partition's key says about its column. A key that a client made up may say nothing.
func (f PartitionField) stats(part string, t arrow.DataType) filter.Stats {
	escaped, named := strings.CutPrefix(part, url.PathEscape(f.Name())+"=")
	text, err := url.PathUnescape(escaped)
	if !named || err != nil {
		return filter.Stats{}
	}
	var value any
	switch id := t.ID(); {
	case arrow.IsBaseBinary(id): // the text for null is a string too
		return filter.Stats{Min: text, Max: text, NoNulls: text != nullPartition}
	case text == nullPartition:
		return filter.Stats{AllNull: true}
	case f.Period != "":
		return periodStats(f.Period, text)
	case id == arrow.DATE32:
		var day time.Time
		day, err = time.Parse(time.DateOnly, text)
		value = int64(arrow.Date32FromTime(day))
	case id == arrow.BOOL:
		value, err = strconv.ParseBool(text)
	case id == arrow.UINT64:
		value, err = strconv.ParseUint(text, 10, 64)
	default:
		value, err = strconv.ParseInt(text, 10, 64)
	}
	if err != nil {
		return filter.Stats{}
	}
	return filter.Stats{Min: value, Max: value, NoNulls: true}
}

func periodStats(period, text string) filter.Stats {
	start, err := time.Parse(periodLayouts[period], text)
	if err != nil || start.Year() < 1678 || start.Year() > 2261 { // beyond nanoseconds
		return filter.Stats{}
	}
	end := start.Add(time.Hour)
	switch period {
	case "day":
		end = start.AddDate(0, 0, 1)
	case "month":
		end = start.AddDate(0, 1, 0)
	}
	return filter.Stats{Type: arrow.FixedWidthTypes.Timestamp_ns, Min: start.UnixNano(), Max: end.UnixNano() - 1, NoNulls: true}
}
