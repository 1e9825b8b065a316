package lakefile

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/metadata"
	"github.com/apache/arrow-go/v18/parquet/schema"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
)

const (
	maxMetricsColumns = 100 // Iceberg's default, which keeps the manifests of wide tables small
	maxBoundBytes     = 32
	// maxSortedBoundBytes is for the first sort column, whose neighbouring values often begin alike, as URLs do.
	maxSortedBoundBytes = 256
)

// Summary is what a manifest says about a file.
type Summary struct {
	Rows  int64 `json:"rows"`
	Bytes int64 `json:"bytes"`
	// Splits has the position of each row group.
	Splits []int64 `json:"splits"`
	// Columns is by field id. It leaves out what is in a list or map, and hidden columns.
	Columns map[int]Metrics `json:"columns"`
}

// Metrics describes a column of a file or row group.
type Metrics struct {
	Bytes int64 `json:"bytes"`
	// Nulls and NaNs are -1 if unknown.
	Nulls int64 `json:"nulls"`
	NaNs  int64 `json:"nans"`
	// Lower and Upper are in Iceberg's encoding of single values, or nil if unknown.
	Lower []byte `json:"lower"`
	Upper []byte `json:"upper"`
}

func summarize(footer *metadata.FileMetaData, nanCounts map[int]int64) Summary {
	s := Summary{Rows: footer.NumRows, Columns: map[int]Metrics{}}
	for g := range footer.NumRowGroups() {
		start, _ := chunkRange(footer, g, 0)
		s.Splits = append(s.Splits, start)
	}
	for leaf := 0; leaf < footer.Schema.NumColumns() && len(s.Columns) < maxMetricsColumns; leaf++ {
		column := footer.Schema.Column(leaf)
		id := int(column.SchemaNode().FieldID())
		if column.MaxRepetitionLevel() > 0 || id >= laketypes.HiddenIDs {
			continue
		}
		m := measure(footer, leaf, 0, footer.NumRowGroups(), boundBytes(footer, id))
		if count, isFloat := nanCounts[id]; isFloat {
			m.NaNs = count
		}
		if m.NaNs > 0 { // engines disagree on where NaN sorts
			m.Lower, m.Upper = nil, nil
		}
		s.Columns[id] = m
	}
	return s
}

// boundBytes returns the length at which a manifest's bounds of a field are cut. It depends only on the footer, so that a check gets the same.
func boundBytes(footer *metadata.FileMetaData, id int) int {
	sortedBy := footer.KeyValueMetadata().FindValue(sortedByKey)
	if sortedBy != nil && *sortedBy == strconv.Itoa(id) {
		return maxSortedBoundBytes
	}
	return maxBoundBytes
}

// measure merges the statistics of a column over the row groups [from, to), and cuts the bounds at about maxBytes.
func measure(footer *metadata.FileMetaData, leaf, from, to, maxBytes int) Metrics {
	m := Metrics{NaNs: -1}
	bounded := true
	var merged metadata.TypedStatistics
	for g := from; g < to; g++ {
		chunk, err := footer.RowGroup(g).ColumnChunk(leaf)
		if err != nil {
			return Metrics{Nulls: -1, NaNs: -1}
		}
		stats, err := chunk.Statistics()
		if err != nil || stats == nil || !stats.HasNullCount() {
			return Metrics{Nulls: -1, NaNs: -1}
		}
		m.Bytes += chunk.TotalCompressedSize()
		m.Nulls += stats.NullCount()
		switch {
		case stats.NullCount() == chunk.NumValues():
		case !stats.HasMinMax() || isCutOff(stats):
			bounded = false
		case merged == nil:
			merged = stats
		default:
			merged.Merge(stats)
		}
	}
	if bounded && merged != nil {
		m.Lower, m.Upper = icebergBounds(footer.Schema.Column(leaf), merged.EncodeMin(), merged.EncodeMax(), maxBytes)
	}
	return m
}

// isCutOff reports whether the writer left out the maximum for its length, and kept the minimum.
func isCutOff(stats metadata.TypedStatistics) bool { return len(stats.EncodeMax()) == 0 }

// icebergBounds converts Parquet's bounds. Only decimals are encoded differently.
func icebergBounds(column *schema.Column, low, high []byte, maxBytes int) (lower, upper []byte) {
	lower, upper = append([]byte{}, low...), append([]byte{}, high...)
	_, isDecimal := column.LogicalType().(schema.DecimalLogicalType)
	_, isText := column.LogicalType().(schema.StringLogicalType)
	switch kind := column.PhysicalType(); {
	case isDecimal:
		if kind != parquet.Types.FixedLenByteArray {
			slices.Reverse(lower)
			slices.Reverse(upper)
		}
		return laketypes.ShortestDecimal(lower), laketypes.ShortestDecimal(upper)
	case isText:
		return textPrefix(lower, maxBytes), textAbove(upper, maxBytes)
	case kind == parquet.Types.ByteArray:
		return lower[:min(len(lower), maxBytes)], bytesAbove(upper, maxBytes)
	case len(lower) > maxBytes: // a fixed value cannot be shortened
		return nil, nil
	}
	return lower, upper
}

func textPrefix(text []byte, maxBytes int) []byte {
	end := min(len(text), maxBytes)
	for end > 0 && end < len(text) && !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end]
}

// textAbove returns short text that is not below the given one, or nil.
func textAbove(text []byte, maxBytes int) []byte {
	if len(text) <= maxBytes {
		return text
	}
	for prefix := textPrefix(text, maxBytes); len(prefix) > 0; {
		last, size := utf8.DecodeLastRune(prefix)
		prefix = prefix[:len(prefix)-size]
		if last != utf8.RuneError && utf8.ValidRune(last+1) {
			return utf8.AppendRune(bytes.Clone(prefix), last+1)
		}
	}
	return nil
}

func bytesAbove(value []byte, maxBytes int) []byte {
	if len(value) <= maxBytes {
		return value
	}
	for end := maxBytes; end > 0; end-- {
		if value[end-1] < 0xff {
			return append(bytes.Clone(value[:end-1]), value[end-1]+1)
		}
	}
	return nil
}

// chunkRange returns where a column chunk is in its file.
func chunkRange(footer *metadata.FileMetaData, group, leaf int) (start, end int64) {
	chunk := footer.RowGroups[group].Columns[leaf].MetaData
	start = cmp.Or(chunk.GetDictionaryPageOffset(), chunk.DataPageOffset)
	return start, start + chunk.TotalCompressedSize
}
