package tableservice

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/filter"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// compileFilter ties the filter of a read to a version of the schema. It returns nil if there is no filter.
func (s *Service) compileFilter(selection protocol.Selection, schema *arrow.Schema) (*filter.Predicate, error) {
	if selection.Changes {
		schema = withChangeColumn(schema)
	}
	return filter.Compile(selection.Filter, schema, s.o.Now())
}

// fixFilter prepares a filter for the tickets of a plan, which any node may get.
func (s *Service) fixFilter(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	if s.o.Meta.View().Clustered() && !s.upgraded() {
		return "", Errorf(Precondition, "filters need release 0.3.0 on every node of the cluster")
	}
	return filter.FixTime(text, s.o.Now())
}

// withFilterColumns returns the selected columns, followed by the others that a filter reads.
func withFilterColumns(version, selected arrowcast.Version, predicate *filter.Predicate) arrowcast.Version {
	positions := version.Positions(selected)
	for _, name := range predicate.Columns() {
		if at := version.Schema.FieldIndices(name); len(at) > 0 && !slices.Contains(positions, at[0]) {
			positions = append(positions, at[0])
		}
	}
	if len(positions) == len(selected.Fields) {
		return selected
	}
	return version.At(positions)
}

// maxRows is the most rows that the source should return at once.
func (sc *scanner) maxRows() int64 {
	if sc.filter != nil {
		return math.MaxInt64
	}
	return sc.rowsLeft
}

// match returns the rows that pass the filter, up to the limit. If there are more, it moves the last offset back.
func (sc *scanner) match(rows arrow.RecordBatch, info *protocol.Batch) []int32 {
	matches := sc.filter.Select(rows)
	if int64(len(matches)) > sc.rowsLeft {
		if !info.Snapshot {
			info.LastOffset = info.BaseOffset + int64(matches[sc.rowsLeft]) - 1
		}
		matches = matches[:sc.rowsLeft]
	}
	return matches
}

// rowsBeforeLimit returns how many of a topic's rows precede the first match beyond the limit, or -1 if there is none.
func (sc *scanner) rowsBeforeLimit(rows arrow.RecordBatch) int64 {
	if sc.filter == nil || sc.table != nil || rows.NumRows() <= sc.rowsLeft {
		return -1
	}
	if matches := sc.filter.Select(rows); int64(len(matches)) > sc.rowsLeft {
		return int64(matches[sc.rowsLeft])
	}
	return -1
}

// noneMatch tries a compressed batch on the filter's columns alone, if that may spare the decompression of many others.
func (sc *scanner) noneMatch(m arrowbatch.Message, p projection) bool {
	names := sc.filter.Columns()
	if len(names) == 0 || m.Codec == arrowbatch.None || len(p.positions) < 4*len(names) {
		return false
	}
	tested, err := sc.selected.Select(names) // fails for the change type
	if err != nil {
		return false
	}
	positions := p.result.Shared(tested)
	stored := p.result.At(positions)
	var rows arrow.RecordBatch
	if m, err = m.Project(p.result.Schema, positions); err == nil {
		rows, err = m.View(stored.Schema)
	}
	if err == nil {
		rows, err = arrowcast.ByID(stored, tested).Convert(rows)
	}
	return err == nil && len(sc.filter.Select(rows)) == 0 // the full decoding reports an error
}

// take returns some of the rows, and reduces the change types to theirs.
func take(rows arrow.RecordBatch, indices []int32, info *protocol.Batch) (arrow.RecordBatch, error) {
	if int64(len(indices)) == rows.NumRows() {
		return rows, nil
	}
	if all := info.Changes; all != nil {
		info.Changes = make([]byte, len(indices))
		for i, at := range indices {
			info.Changes[i] = all[at]
		}
	}
	return arrowcast.Take(rows, indices)
}
