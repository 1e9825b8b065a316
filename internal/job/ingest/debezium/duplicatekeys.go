package debezium

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
)

// maxSharedKeys bounds the keys of a partition of which a run remembers that two rows have them.
const maxSharedKeys = 100_000

var errSharedKey = reason.Newf(reason.SharedKey,
	"two rows had its key within a transaction, and the table cannot keep the one that stays; take an incremental snapshot of that key")

// sharedKey is a key that a row has got while another had it. A deferred constraint allows that, as in SET id = id + 1, and one of
// the two leaves the key later in the transaction. The table has the newcomer.
type sharedKey struct {
	// newcomer is its [convert.Event.RowSum].
	newcomer uint32
	// isAmbiguous means that a delete of other values does not prove that the other row leaves: the rows are alike, or the event
	// may be a repeated one.
	isAmbiguous bool
	// left means that the other row has left, so that only the tombstone of its delete is still to come.
	left bool
}

// sharedKeys are the keys that two rows share in the transaction that a partition is in.
type sharedKeys struct {
	transaction string
	keys        map[string]sharedKey
	// incomplete means that there may be others: an earlier run has seen them, or they were too many. Any delete is then in doubt.
	incomplete bool
}

// sharedByPartition has an entry for each partition whose current transaction has shared a key.
type sharedByPartition map[int32]*sharedKeys

func (s sharedByPartition) clone() sharedByPartition {
	cloned := sharedByPartition{}
	for partition, current := range s {
		cloned[partition] = &sharedKeys{transaction: current.transaction, keys: maps.Clone(current.keys), incomplete: current.incomplete}
	}
	return cloned
}

// advance forgets a partition's keys when an event of another transaction comes.
func (s sharedByPartition) advance(record *convert.Record, e *convert.Event) {
	if current := s[record.Partition]; current != nil && record.Value != nil && e.Transaction() != current.transaction {
		delete(s, record.Partition)
	}
}

func (s sharedByPartition) add(partition int32, transaction, key string, shared sharedKey) {
	current := s[partition]
	if current == nil {
		current = &sharedKeys{transaction: transaction, keys: map[string]sharedKey{}}
		s[partition] = current
	}
	if len(current.keys) >= maxSharedKeys {
		current.incomplete = true
		return
	}
	current.keys[key] = shared
}

// take removes a key. isInDoubt means that it was not found, but may be shared.
func (s sharedByPartition) take(partition int32, key string) (shared sharedKey, found, isInDoubt bool) {
	current := s[partition]
	if current == nil {
		return sharedKey{}, false, false
	}
	shared, found = current.keys[key]
	delete(current.keys, key)
	return shared, found, !found && current.incomplete
}

// findArrivals notes the events that may give a key to a second row: updates of a key, and inserts that a delete of the same
// transaction may follow.
func (c *eventCheck) findArrivals() {
	c.isArrival = map[int32]bool{}
	// These describe the later records of each partition.
	type later struct {
		transaction string
		hasEnded    bool
	}
	laterOf := map[int32]later{}
	deletedKeys := map[string]bool{}
	for row := len(c.batch.Index) - 1; row >= 0; row-- {
		index := c.batch.Index[row]
		record := &c.records[index]
		e := &c.batch.Events[index]
		if record.Value == nil {
			continue
		}
		after, known := laterOf[record.Partition]
		if !after.hasEnded {
			transaction := e.Transaction()
			after = later{transaction: transaction, hasEnded: transaction == "" || (known && transaction != after.transaction)}
			laterOf[record.Partition] = after
		}
		switch {
		case c.batch.Deleted[index]:
			deletedKeys[string(record.Key)] = true
		case convert.FollowsKeyUpdate(*record), e.IsCreate() && (!after.hasEnded || (deletedKeys[string(record.Key)] && e.Transaction() != "")):
			if e.MayBeFromPostgreSQL() {
				c.isArrival[index] = true
			}
		}
	}
}

// shareKey handles an arrival at a key that has a row. It reports whether the newcomer may replace that.
func (c *eventCheck) shareKey(key string, index int32, isAlike bool) bool {
	record := c.records[index]
	e := &c.batch.Events[index]
	if !e.IsCreate() { // a flattened event, whose delete will not say which row it means
		return c.stored[index]
	}
	c.shared.add(record.Partition, e.Transaction(), key, sharedKey{newcomer: e.RowSum(), isAmbiguous: isAlike || !convert.FollowsKeyUpdate(record)})
	return true
}

// leavesSharedKey forgets that a row's key is shared. It reports whether the row is a delete that leaves the stored one as it is.
func (c *eventCheck) leavesSharedKey(key string, index int32, deletes bool) bool {
	record := &c.records[index]
	e := &c.batch.Events[index]
	shared, found, isInDoubt := c.shared.take(record.Partition, key)
	isTombstone := record.Value == nil
	switch {
	case !deletes, !found && !isInDoubt:
		return false
	case isTombstone && (shared.left || isInDoubt): // the delete before it has done what can be done
	case shared.left, !e.IsDelete():
		return false
	case isInDoubt && (c.stored[index] || !c.rows[key].exists):
		return false
	case (isInDoubt || shared.isAmbiguous || e.RowSum() == shared.newcomer) && !c.stored[index]:
		c.failures[index] = errSharedKey
		return true
	default:
		c.shared.add(record.Partition, e.Transaction(), key, sharedKey{left: true})
	}
	c.skipped[index] = true
	return true
}

// comparesFlattened reports whether flattened deletes are compared with the rows that they remove.
func (c *eventCheck) comparesFlattened() bool {
	if len(c.table.Options.Aggregates) > 0 || c.history.isReplay || c.batch.HasDocuments() {
		return false
	}
	at := slices.IndexFunc(c.batch.Index, func(index int32) bool { return c.batch.Events[index].IsRewritten() })
	return at >= 0 && convert.MayDeferKeys(c.records[c.batch.Index[at]])
}

// deletesReplacedRow reports whether a flattened delete seems to mean the row that its key's last event has replaced. That event was
// then an insert under a deferred constraint. PostgreSQL takes no such key as the replica identity, so the delete usually has all values.
func (c *eventCheck) deletesReplacedRow(last lastChange, index int32) bool {
	deleted := c.batch.Events[index].Fingerprint()
	_, isFiltered := slices.BinarySearch(c.batch.Filtered, index)
	hasOnlyKey := int(deleted.Values) <= len(c.table.Options.PrimaryKey)
	switch {
	case isFiltered, hasOnlyKey, last.row.Values == 0, deleted == last.row:
		return false
	case last.knowsReplaced:
		return deleted == last.replaced
	}
	return deleted.Values >= last.row.Values // fewer may be the defaults of their columns
}
