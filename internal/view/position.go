package view

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// position is the state of a table at one time. Its map is not changed once it is shared.
type position struct {
	Table   meta.TableID    `json:"table,omitempty"`
	Columns columnHashes    `json:"columns,omitzero"`
	Buckets map[bucket]span `json:"buckets,omitempty"`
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
}

func (p position) id(b bucket) meta.BucketID {
	return meta.BucketID{Table: p.Table, Partition: b.partition, Bucket: b.number}
}

func (p position) sorted() []bucket {
	return slices.SortedFunc(maps.Keys(p.Buckets), func(a, b bucket) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.number, b.number))
	})
}

// at returns the ends as a [protocol.Selection.At].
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
		buckets[b] = span{Start: min(now.Start, end), End: end}
	}
	p.Buckets = buckets
	return p
}

// observed is a table and its position.
type observed struct {
	table *tablecatalog.Table
	position
	// isOpen says that a bucket can get rows without a change of the metadata.
	isOpen bool
	// For a view, inputs is what it has read at the position, and snapshots are those of its checkpoint.
	inputs    moment
	snapshots []snapshot
}

// observe opens no bucket. The end of a closed one is as of this node's metadata.
func (s *Service) observe(ctx context.Context, t *tablecatalog.Table) (observed, error) {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	state := s.o.Meta.View()
	o := observed{table: t, position: position{Table: t.ID, Buckets: map[bucket]span{}}}
	for partition := range t.Partitions() {
		for number := range partition.Buckets() {
			b := bucket{partition: partition.ID, number: number}
			extent, err := tablethost.ExtentOf(state, o.id(b))
			if err != nil {
				return o, err
			}
			end, err := s.o.Tables.Buckets.HighWatermark(ctx, o.id(b))
			if err != nil {
				return o, err
			}
			o.Buckets[b] = span{Start: min(extent.Start, end), End: end}
			placed, _ := state.Bucket(o.id(b))
			stream, _ := state.Stream(placed.Stream)
			o.isOpen = o.isOpen || stream.Opened
		}
	}
	return o, nil
}

// observeSources returns each source as far as it has been written. For a view, that is the end of its last round. isReady is false
// while such a view is being filled.
func (s *Service) observeSources(ctx context.Context, d *definition) (sources map[string]observed, isReady bool, err error) {
	sources = map[string]observed{}
	isReady = true
	for _, name := range d.Planned.Sources {
		t, err := s.o.Catalog.Table(name)
		if tableservice.KindOf(err) == tableservice.NotFound {
			return nil, false, invalid("its source %q no longer exists; create that again, or give the view another query with 'tidemark view alter'", name)
		}
		if err != nil {
			return nil, false, err
		}
		if s.o.Tables.Catalog.IsSourceDropped(name) {
			return nil, false, invalid("its source %q was dropped or renamed in PostgreSQL; give the view another query with 'tidemark view alter', or delete it", name)
		}
		upstream, err := loadCheckpoint(s.o.Meta.View(), t.ID) // first, so that the buckets have reached it
		if err != nil {
			return nil, false, err
		}
		o, err := s.observe(ctx, t)
		if err != nil {
			return nil, false, err
		}
		o.Columns = hashColumns(t, d.Planned.Columns[name])
		if s.o.Catalog.IsView(t.ID) {
			isReady = isReady && upstream.IsFilled
			o.isOpen = false
			o.snapshots = upstream.snapshots()
			o.position = o.endingAt(o.snapshots[0].View)
			o.inputs = o.snapshots[0].Inputs
		}
		sources[name] = o
	}
	return sources, isReady, nil
}

// outlives is [checkpoint.Outlives], and also counts the rows that a source has lost since the checkpoint.
func (s *Service) outlives(d *definition, c checkpoint) bool {
	if c.Outlives {
		return true
	}
	state := s.o.Meta.View()
	for _, was := range c.Sources {
		t, err := s.o.Catalog.ByID(was.Table)
		if err != nil || !d.accumulates(t) {
			continue
		}
		for b, before := range was.Buckets {
			_, exists := state.Bucket(was.id(b))
			hasExpired := !exists && t.Options.RetentionMs > 0 && !d.wasDropped(was.id(b))
			extent, _ := tablethost.ExtentOf(state, was.id(b)) // a round reports an error
			if before.End > before.Start && (hasExpired || extent.Start > before.Start) {
				return true
			}
		}
	}
	return false
}

// endAtCommits moves the ends of captured tables back to where they have the same, whole transactions. The offsets of a capture
// can be older than those that the view has read while its owner is down, and those then stay.
func (s *Service) endAtCommits(ctx context.Context, sources map[string]observed, read moment) error {
	var names []string
	for name, o := range sources {
		if o.table.Keyed() && !s.o.Catalog.IsView(o.Table) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	commits, err := s.o.Tables.Plans.CaptureOffsets(ctx, protocol.OnTables{Names: names})
	if err != nil {
		return err
	}
	for name, offsets := range commits.Tables {
		o := sources[name]
		for _, at := range offsets {
			if meta.TableID(at.Bucket.Table) != o.Table {
				return tableservice.Errorf(tableservice.Aborted, "table %q has just been replaced", name)
			}
			b := bucket{partition: meta.NoPartition, number: at.Bucket.Bucket}
			now := o.Buckets[b]
			var reached int64
			if read[name].Table == o.Table {
				reached = min(read[name].Buckets[b].End, now.End)
			}
			now.End = max(at.Offset, reached)
			o.Buckets[b] = now
		}
	}
	return nil
}
