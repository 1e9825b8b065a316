package kvtablet

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// A remembered delete blocks the upserts of its key that have no higher version. That is wrong if the delete came twice and took
// the version of a newer row, so an ingestion asks to be told.

const blockedPartition = -6

// In a write with [ReportBlocked], the change type of an upsert says what to do if a remembered delete would block it.
const (
	// ReportIfTied reports an upsert with the delete's version. One with a lower version is outdated.
	ReportIfTied = arrowbatch.Insert
	// ReportAlways reports it whatever its version.
	ReportAlways = arrowbatch.UpdateAfter
	// FollowsDelete stores it, since the writer knows that it is the later change.
	FollowsDelete = arrowbatch.Append
)

// ReportBlocked returns a range for the source of a write whose rows are numbered from firstRow. If remembered deletes block some
// that no later row of the write replaces, nothing is stored, and the result has an Overlap for [BlockedRows]. The range moves no
// position. Releases before 0.8.0 ignore it.
func ReportBlocked(firstRow int) arrowbatch.SourceRange {
	return arrowbatch.SourceRange{Partition: blockedPartition, First: int64(firstRow), Last: -1}
}

// BlockedRows returns the ascending numbers of the rows that an overlap reports, or nil if it is an ordinary one or nil.
func BlockedRows(overlap *arrowbatch.Source) (rows []int) {
	if overlap == nil {
		return nil
	}
	for _, r := range overlap.Ranges {
		if r.Partition == blockedPartition {
			rows = append(rows, int(r.First))
		}
	}
	slices.Sort(rows)
	return rows
}

// blockedUpserts collects the rows that a write reports.
type blockedUpserts struct {
	firstRow int
	// keyOf has a number for the key of each row.
	keyOf []int32
	byKey map[int32][]int
}

// newBlockedUpserts returns nil unless a source has [ReportBlocked].
func newBlockedUpserts(source *arrowbatch.Source, keyOf []int32) *blockedUpserts {
	first := BlockedRows(source)
	if first == nil {
		return nil
	}
	return &blockedUpserts{firstRow: first[0], keyOf: keyOf, byKey: map[int32][]int{}}
}

// overlap returns nil if there is nothing to report. It may be called on nil.
func (b *blockedUpserts) overlap() *arrowbatch.Source {
	if b == nil || len(b.byKey) == 0 {
		return nil
	}
	overlap := &arrowbatch.Source{}
	for _, rows := range b.byKey {
		for _, row := range rows {
			overlap.Ranges = append(overlap.Ranges, ReportBlocked(b.firstRow+row))
		}
	}
	return overlap
}

// note takes each row in order. isBlocked means that its key is deleted with the same version, as isTied says, or a higher one.
func (b *blockedUpserts) note(row int, change byte, isBlocked, isTied bool) {
	key := b.keyOf[row]
	switch {
	case !isBlocked, change == FollowsDelete, change == arrowbatch.Delete:
		delete(b.byKey, key)
	case isTied, change == ReportAlways:
		b.byKey[key] = append(b.byKey[key], row)
	}
}
