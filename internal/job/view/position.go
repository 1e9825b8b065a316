package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// position is the state of a table at one time. Its map is not changed once it is shared.
type position struct {
	Table   meta.TableID    `json:"table,omitempty"`
	Columns columnHashes    `json:"columns,omitzero"`
	Buckets map[bucket]span `json:"buckets,omitempty"`
	// LastCommit is [tablecatalog.LastCommit]. Between two positions that differ in it lie the rows of a statement with several batches.
	LastCommit uint64 `json:"last_commit,omitempty"`
	// Pages names the page that lists those with further buckets. Only the stored form has it.
	Pages string `json:"pages,omitempty"`
}

type bucket struct {
	partition meta.PartitionID
	number    int32
}

func (b bucket) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%d/%d", b.partition, b.number), nil
}

func (b *bucket) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "%d/%d", &b.partition, &b.number)
	return err
}

// span is the offsets that a bucket's log has.
type span struct {
	Start int64 `json:"s,omitempty"`
	End   int64 `json:"e,omitempty"`
	// EmptyAt is an end at which a primary-key bucket is known to have no current rows. It needs metadata level 12.
	EmptyAt int64 `json:"z,omitempty"`
}

// hasNoRows reports whether a bucket of a table is known to have no rows at the end. The rows of a key outlast its changes.
func (s span) hasNoRows(t *tablecatalog.Table) bool {
	if t.Keyed() {
		return s.EmptyAt == s.End
	}
	return s.Start == s.End
}

func (p position) id(b bucket) meta.BucketID {
	return meta.BucketID{Table: p.Table, Partition: b.partition, Bucket: b.number}
}

func (p position) sorted() []bucket {
	return slices.SortedFunc(maps.Keys(p.Buckets), func(a, b bucket) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.number, b.number))
	})
}

// at returns the ends as a [flightrpc.Selection.At].
func (p position) at() []protocol.BucketOffset {
	at := make([]protocol.BucketOffset, 0, len(p.Buckets))
	for _, b := range p.sorted() {
		at = append(at, protocol.BucketOffset{Bucket: tableservice.WireBucket(p.id(b)), Offset: p.Buckets[b].End})
	}
	return at
}

// since counts the rows or changes that lie beyond an earlier position.
func (p position) since(earlier position) (rows int64) {
	for b, now := range p.Buckets {
		from := now.Start
		if earlier.Table == p.Table {
			from = max(from, earlier.Buckets[b].End)
		}
		rows += max(now.End-from, 0)
	}
	return rows
}

func (p position) hasRows(id partitionID) bool {
	for b, own := range p.Buckets {
		if p.Table == id.Table && b.partition == id.Partition && own.End > own.Start {
			return true
		}
	}
	return false
}

// exceeds reports whether a bucket ends later than in another position of the same table.
func (p position) exceeds(other position) bool {
	for b, own := range p.Buckets {
		if own.End > other.Buckets[b].End {
			return true
		}
	}
	return false
}

func (p position) hasSameEnds(other position) bool {
	return p.Table == other.Table && !p.exceeds(other) && !other.exceeds(p)
}

// contains reports whether the table can still be read as it was at an earlier position.
func (p position) contains(earlier position) bool {
	for b, now := range p.Buckets {
		if now.Start > earlier.Buckets[b].End {
			return false
		}
	}
	return p.Table == earlier.Table && !earlier.exceeds(p)
}

// endingAt returns the position with the ends of an earlier one.
func (p position) endingAt(earlier position) position {
	buckets := map[bucket]span{}
	for b, now := range p.Buckets {
		end := earlier.Buckets[b].End
		buckets[b] = span{Start: min(now.Start, end), End: end, EmptyAt: now.EmptyAt}
	}
	p.Buckets = buckets
	p.LastCommit = earlier.LastCommit
	return p
}
