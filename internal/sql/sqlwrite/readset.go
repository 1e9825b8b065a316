package sqlwrite

import (
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// readSet is what a serializable transaction has read of its primary-key table, beside the rows that it writes. Two transactions that
// each write what the other has read must not both commit. The zero value is empty.
type readSet struct {
	keys  map[string]bool
	bytes int64
	// hasTable stands for all keys, also those that have no row.
	hasTable bool
}

func (r *readSet) isEmpty() bool { return !r.hasTable && len(r.keys) == 0 }

// add takes an encoded key. The whole table takes the place of too many.
func (r *readSet) add(key []byte) {
	if r.hasTable || r.keys[string(key)] {
		return
	}
	if r.keys == nil {
		r.keys = map[string]bool{}
	}
	r.keys[string(key)] = true
	r.bytes += int64(len(key)) + pendingKeyOverhead
	if r.bytes > maxPendingBytes {
		r.addTable()
	}
}

func (r *readSet) addTable() { *r = readSet{hasTable: true} }

// checkCommit returns a conflict if others have changed one of the rows, or anything in the read set. The table must be locked.
func (k *keyCheck) checkCommit(rows rowSource) error {
	if k.reads.hasTable {
		return k.checkNoChange()
	}
	changed, err := k.changedKeys()
	if err != nil {
		return err
	}
	for key := range changed {
		if k.reads.keys[key] {
			return conflict(k.table)
		}
	}
	return k.checkNoneOf(rows, changed)
}

// checkNoChange returns a conflict if any bucket has grown since it was read. That of a new partition was empty then.
func (k *keyCheck) checkNoChange() error {
	t, exists := k.service.o.Meta.View().TableByID(k.table.ID)
	if !exists {
		return conflict(k.table)
	}
	var buckets []protocol.Bucket
	for p := range t.Partitions() {
		for number := range t.Buckets {
			buckets = append(buckets, tableservice.WireBucket(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: number}))
		}
	}
	ends, err := k.service.o.Tables.Buckets.AppliedOffsets(k.ctx, buckets)
	if err != nil {
		return err
	}
	for _, end := range ends {
		if end.Offset != k.readAt[tableservice.BucketID(end.Bucket)] {
			return conflict(k.table)
		}
	}
	return k.checkTable()
}
