package rebuild

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// upsertBytes is the size of an [upsert].
	upsertBytes = 16
	// These bound how many changes of a bucket are searched, whatever the memory. The time of a rebuild thus does not grow with its changelog.
	minRecentChanges, maxRecentChanges = 1 << 12, 1 << 24
)

// upsert is a change that stores a row. It has 96 bits of its key's hash: a collision would lose a row, so the count before the swap
// would fail.
type upsert struct {
	hash     uint64
	moreHash uint32
	// index counts from the first of the recent changes.
	index uint32
}

func compareKeys(a, b upsert) int {
	if a.hash != b.hash {
		return cmp.Compare(a.hash, b.hash)
	}
	return cmp.Compare(a.moreHash, b.moreHash)
}

// recentChanges finds the last change of a current row among the newest ones of its bucket. The zero value finds none.
type recentChanges struct {
	// They have the offsets [from, to).
	from, to int64
	// earlierMs is a time in ms since 1970 that no earlier change is after, or 0 if none is known.
	earlierMs int64

	seeds [2]maphash.Seed
	// upserts is sorted by key, and has the last of each first.
	upserts []upsert
}

func (r *recentChanges) upsertOf(key []byte, index int64) upsert {
	return upsert{hash: maphash.Bytes(r.seeds[0], key), moreHash: uint32(maphash.Bytes(r.seeds[1], key)), index: uint32(index)}
}

// find returns how many recent changes precede the last upsert of an encoded key.
func (r *recentChanges) find(key []byte) (index int, found bool) {
	if len(r.upserts) == 0 {
		return 0, false
	}
	at, found := slices.BinarySearchFunc(r.upserts, r.upsertOf(key, 0), compareKeys)
	if !found {
		return 0, false
	}
	return int(r.upserts[at].index), true
}

// readRecentChanges reads the keys of at most limit changes before an offset. It returns none if they are damaged, since the current
// rows do not need them.
func (a *attempt) readRecentChanges(ctx context.Context, b bucket, to, limit int64) (recentChanges, error) {
	state, err := a.o.Tables.Buckets.BucketState(ctx, tableservice.WireBucket(b.id))
	if err != nil || state.LogStart >= to {
		return recentChanges{earlierMs: state.TrimmedMs}, err
	}
	r := recentChanges{from: max(state.LogStart, to-limit), to: to, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
	r.upserts = make([]upsert, 0, r.to-r.from)
	ticket := b.rangeTicket(a.old, r.from, r.to)
	ticket.Columns = a.old.Options.PrimaryKey
	ticket.Merge = false // which would lose the times
	var key []byte
	err = a.service.scan(ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
		if r.earlierMs == 0 && rows.NumRows() > 0 {
			r.earlierMs = info.CommitTimestamp
		}
		keys := rowcodec.NewKeys(rows, ticket.Columns)
		for row, change := range info.Changes {
			if change == arrowbatch.Insert || change == arrowbatch.UpdateAfter {
				key = keys.Append(key[:0], row)
				r.upserts = append(r.upserts, r.upsertOf(key, info.BaseOffset+int64(row)-r.from))
			}
		}
		return nil
	})
	if kind := tableservice.KindOf(err); kind == tableservice.DataLoss || kind == tableservice.OutOfRange {
		a.log.Warn("rows get new times, since their changelog cannot be read", "bucket", b.id, "error", err)
		return recentChanges{}, nil
	}
	if r.from == state.LogStart && state.TrimmedMs > 0 {
		r.earlierMs = min(r.earlierMs, state.TrimmedMs)
	}
	slices.SortFunc(r.upserts, func(a, b upsert) int { return cmp.Or(compareKeys(a, b), cmp.Compare(b.index, a.index)) })
	return r, err
}
