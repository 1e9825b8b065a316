package debezium

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/maphash"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// rowState is what the checks need to know of a key's row.
type rowState struct {
	exists bool
	// hasValue says for each column that it is not null.
	hasValue []bool
	// sum is a checksum of its values. It is set only if the key may become a shared one.
	sum uint32
}

// eventCheck decides what becomes of the Debezium events of one batch whose effect depends on the events before them.
type eventCheck struct {
	history *Checker
	table   Table
	records []convert.Record
	batch   *convert.Batch
	// keys has the primary key of each row. rows has the state of those that some event depends on, and compared those that an update
	// of the key gives to a row.
	keys     []string
	rows     map[string]rowState
	compared map[string]bool
	// isArrival has the records that may give a key to a second row.
	isArrival map[int32]bool
	// stored has the records that their buckets are known to have.
	stored map[int32]bool

	// The results are kept apart from the history until the batch is stored.
	recent     map[uint64]lastChange
	shared     sharedByPartition
	rejections *rejectionWalk // may be nil
	failures   map[int32]error
	skipped    map[int32]bool
}

// Check takes the events out of a batch that would leave a wrong row: as failures, or as skipped if the table is right without
// them. It must be the last step that takes rows out. Call commit once the batch is stored; until then, the checker is as before.
func (ch *Checker) Check(ctx context.Context, table Table, records []convert.Record, b *convert.Batch) (commit func(), err error) {
	c := &eventCheck{
		history: ch, table: table, records: records, batch: b, rows: map[string]rowState{}, compared: map[string]bool{},
		recent: map[uint64]lastChange{}, shared: ch.shared.clone(), failures: map[int32]error{}, skipped: map[int32]bool{},
	}
	c.findArrivals()
	if !c.isNeeded() {
		return func() {}, nil
	}
	c.encodeKeys()
	if c.remembersKeys() {
		c.findOutdated()
	}
	if err := c.load(ctx); err != nil {
		return nil, err
	}
	c.walk()
	if err := b.Withhold(func(index int32) error { return c.failures[index] }); err != nil {
		return nil, err
	}
	for index := range c.skipped {
		if _, isFiltered := slices.BinarySearch(b.Filtered, index); !isFiltered {
			b.Skipped++
		}
	}
	return c.commit, b.DropRows(func(index int32) bool { return c.skipped[index] })
}

func (c *eventCheck) commit() {
	history := c.history
	history.recent.add(c.recent)
	history.shared = c.shared
	if c.rejections != nil {
		c.rejections.commit()
	}
}

// comparesPartitions reports whether outdated events are looked for. Aggregates need every event, and a replay has its own rules.
func (c *eventCheck) comparesPartitions() bool {
	return c.history.isMerged && len(c.table.Options.Aggregates) == 0
}

func (c *eventCheck) remembersKeys() bool {
	return c.comparesPartitions() || c.ordersDeletes() || c.comparesFlattened()
}

func (c *eventCheck) isNeeded() bool {
	hasNewErrors := c.history.rejections != nil && len(c.batch.Failures) > 0
	return c.remembersKeys() || hasNewErrors || len(c.shared) > 0 || slices.ContainsFunc(c.batch.Index, c.dependsOnRow)
}

func (c *eventCheck) hasPlaceholder(index int32) bool { return len(c.batch.Lacks(index)) > 0 }

func (c *eventCheck) dependsOnRow(index int32) bool {
	return c.hasPlaceholder(index) || c.batch.Events[index].IsDelete() || c.isArrival[index]
}

func (c *eventCheck) encodeKeys() {
	if len(c.batch.Index) == 0 {
		return
	}
	keys := rowcodec.NewKeys(c.batch.Rows, c.table.Options.PrimaryKey)
	c.keys = make([]string, len(c.batch.Index))
	var key []byte
	for row := range c.keys {
		key = keys.Append(key[:0], row)
		c.keys[row] = string(key)
	}
}

var errOvertaken = errors.New("a newer change of its key came first, in another partition, and has kept a large value that this one may have changed")

// findOutdated skips the events that come after a newer change of their key, and adds a caveat where it cannot be sure of a row.
func (c *eventCheck) findOutdated() {
	history := c.history
	comparesFlattened := c.comparesFlattened()
	lost := map[uint64]bool{}
	for row, index := range c.batch.Index {
		if row > 0 && c.batch.Index[row-1] == index {
			continue
		}
		record := &c.records[index]
		key := maphash.String(history.seed, c.keys[row])
		change := lastChange{partition: record.Partition, order: c.batch.Events[index].Order(), timeMs: record.Timestamp, hadPlaceholder: c.hasPlaceholder(index)}
		last, known := c.recent[key]
		if !known {
			last, known = history.recent.get(key)
		}
		if !known && record.Timestamp >= 0 && record.Timestamp < min(history.repartitionedMs, history.recent.forgottenMs) {
			c.batch.AddCaveat(convert.LateEvent)
		}
		switch {
		case known && last.outdates(change):
			if last.hadPlaceholder {
				c.failures[index] = errOvertaken
			} else {
				c.skipped[index] = true
			}
			change = last
			change.overtaken = true
			change.overtakenIn = record.Partition
		case c.ordersDeletes():
			change = c.orderAfter(last, change, index)
		case record.Value == nil: // a tombstone has the order of its delete
			change.order = last.order
		}
		switch {
		case !comparesFlattened || c.skipped[index] || c.failures[index] != nil:
		case !c.batch.Deleted[index]:
			change.row = c.batch.Events[index].Fingerprint()
			change.replaced = last.row
			change.knowsReplaced = known
			delete(lost, key)
		case c.deletesReplacedRow(last, index):
			lost[key] = true
		}
		c.recent[key] = change
	}
	if len(lost) > 0 {
		c.batch.AddCaveat(convert.DeferredKey)
	}
}

// load finds the rows that events depend on, and the errors before them.
func (c *eventCheck) load(ctx context.Context) error {
	var positions []int32
	seen := map[string]bool{}
	for row, index := range c.batch.Index {
		if c.skipped[index] || c.failures[index] != nil {
			continue
		}
		key := c.keys[row]
		if c.dependsOnRow(index) {
			c.rows[key] = rowState{}
			c.compared[key] = c.compared[key] || convert.FollowsKeyUpdate(c.records[index])
			if !seen[key] {
				positions = append(positions, int32(row))
			}
		}
		seen[key] = true
	}
	if len(positions) > 0 {
		if err := c.lookUp(ctx, positions); err != nil {
			return fmt.Errorf("reading rows of table %q: %w", c.table.Name, err)
		}
	}
	return c.loadRejections(ctx)
}

// lookUp finds the stored rows with the keys of some of the batch.
func (c *eventCheck) lookUp(ctx context.Context, positions []int32) error {
	keys, err := arrowcast.Take(selectColumns(c.batch.Rows, c.table.Options.PrimaryKey), positions)
	if err != nil {
		return err
	}
	err = c.table.Rows.Lookup(ctx, keys, func(rows arrow.RecordBatch) {
		found := rowcodec.NewKeys(rows, c.table.Options.PrimaryKey)
		for row := range int(rows.NumRows()) {
			key := string(found.Append(nil, row))
			c.rows[key] = c.stateOf(rows, row, key)
		}
	})
	if err != nil {
		return err
	}
	unexpected := map[int32]bool{}
	for _, row := range positions {
		index := c.batch.Index[row]
		state := c.rows[c.keys[row]]
		isInDoubt := c.shared[c.records[index].Partition] != nil
		if state.exists == c.isArrival[index] || isInDoubt || c.unknownColumn(index, state) != "" {
			unexpected[index] = true
		}
	}
	if len(unexpected) > 0 {
		c.stored, err = c.table.Rows.StoredBefore(ctx, c.records, c.batch, func(index int32) bool { return unexpected[index] })
	}
	return err
}

func (c *eventCheck) stateOf(rows arrow.RecordBatch, row int, key string) rowState {
	if at := rows.Schema().FieldIndices(softdelete.Column); c.history.spec.SoftDeletes && len(at) > 0 && rows.Column(at[0]).IsValid(row) {
		return rowState{}
	}
	state := rowState{exists: true, hasValue: make([]bool, rows.NumCols())}
	for i, values := range rows.Columns() {
		state.hasValue[i] = values.DataType().ID() != arrow.NULL && values.IsValid(row)
	}
	if c.compared[key] {
		state.sum = crc32.ChecksumIEEE([]byte(convert.KeyText(rows, arrowcast.Names(rows.Schema()), row)))
	}
	return state
}

func (c *eventCheck) loadRejections(ctx context.Context) (err error) {
	history := c.history
	hasPlaceholders := slices.ContainsFunc(c.batch.Index, c.hasPlaceholder)
	if history.rejections == nil && hasPlaceholders {
		history.rejections, err = loadRejections(ctx, history.log, history.isReplay)
		if err != nil {
			history.rejections = nil
			return err
		}
	}
	if history.rejections != nil {
		c.rejections, err = history.rejections.walk(ctx, c.records, func(index int) bool { return c.hasPlaceholder(int32(index)) })
	}
	return err
}

// walk goes through the records in their order.
func (c *eventCheck) walk() {
	failed := map[int32]bool{}
	for _, f := range c.batch.Failures {
		failed[f.Index] = true
	}
	row := 0
	for index := range int32(len(c.records)) {
		for ; row < len(c.batch.Index) && c.batch.Index[row] == index; row++ {
			if !c.skipped[index] && c.failures[index] == nil {
				c.apply(row, index)
			}
		}
		if c.rejections != nil {
			c.rejections.note(int(index), failed[index] || c.failures[index] != nil)
		}
	}
}

// apply decides about a row, and notes what it changes.
func (c *eventCheck) apply(row int, index int32) {
	key := c.keys[row]
	deletes := c.batch.Deletes(c.batch.Rows, row, index)
	c.shared.advance(&c.records[index], &c.batch.Events[index])
	if c.leavesSharedKey(key, index, deletes) {
		return
	}
	state, isTracked := c.rows[key]
	switch {
	case !isTracked:
	case deletes:
		if c.batch.Events[index].IsDelete() && !state.exists && !c.stored[index] && c.history.spec.Where == "" {
			c.batch.Unmatched++
		}
		c.rows[key] = rowState{}
	default:
		c.upsert(row, index, state)
	}
}

func (c *eventCheck) upsert(row int, index int32, old rowState) {
	if err := c.checkPlaceholders(index, old); err != nil && !c.stored[index] {
		c.failures[index] = err
		return
	}
	key := c.keys[row]
	state := c.stateOf(c.batch.Rows, row, key)
	for _, column := range c.batch.Lacks(index) {
		state.hasValue[column] = true
	}
	if old.exists && c.isArrival[index] && !c.shareKey(key, index, state.sum == old.sum) {
		c.failures[index] = errSharedKey
		return
	}
	c.rows[key] = state
}

// unknownColumn returns the name of a column for which an event has a placeholder and a row no value, or "". What PostgreSQL leaves
// out is never null, but a field within it can be.
func (c *eventCheck) unknownColumn(index int32, state rowState) string {
	for _, column := range c.batch.Lacks(index) {
		name := c.batch.Rows.ColumnName(column)
		isField := slices.ContainsFunc(c.history.spec.Columns, func(f protocol.IngestionColumn) bool { return f.Name == name })
		if !state.exists || (!state.hasValue[column] && !isField && c.batch.Events[index].MayBeFromPostgreSQL()) {
			return name
		}
	}
	return ""
}

// checkPlaceholders returns why the stored row does not have the values that an event leaves out, or nil.
func (c *eventCheck) checkPlaceholders(index int32, state rowState) error {
	lacks := c.batch.Lacks(index)
	if len(lacks) == 0 {
		return nil
	}
	unknown := func(column, why string) error {
		return reason.Newf(reason.UnknownValue, "the event has a placeholder for the large value of %q, and %s", column, why)
	}
	first := c.batch.Rows.ColumnName(lacks[0])
	if at, found := c.rejections.previous(int(index)); found {
		return unknown(first, fmt.Sprintf("the change of its row at partition %d, offset %d was not stored; a replay stores both once that fits", at.partition, at.offset))
	}
	if c.rejections.all.incomplete {
		return unknown(first, errManyRejections.Error())
	}
	if name := c.unknownColumn(index, state); name != "" {
		return unknown(name, "the table has no such value for its key; write the value again in the source, or take an incremental snapshot")
	}
	return nil
}
