package ingest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// newerRows knows which records of a replay's sweep would overwrite a newer row of their key, or bring back a deleted one.
//
// A row does not say which record it came from. So the topic is read again for later records with the same keys, and the table's
// changelog for what others have written.
type newerRows struct {
	run *run
	// table is nil if the order of records makes no difference to it.
	table *tablecatalog.Table
	// onlyDeletes means that upserts give the same row in any order.
	onlyDeletes bool
	converter   *convert.Converter

	candidates map[recordID]*candidate
	// changes has an entry for each key of a candidate.
	changes  map[string]*keyChanges
	oldestMs int64
	// ownSources are those of the ingestion, whose changes the topic tells.
	ownSources []uint64
	// trimmedMs is a time up to which the changelog may have lost changes, or 0.
	trimmedMs int64
	// read has how far the changelog of each bucket was read. A bucket ignores rows whose keys have changed after that.
	read    map[routing.Target]readPosition
	beganMs int64
	// writes counts those of the replay that the changelog was read after.
	writes int
}

type recordID struct {
	partition int32
	offset    int64
}

// candidate is a record of the sweep.
type candidate struct {
	keys []string
	// sum tells it from another record at its offset, after the partition has lost records.
	sum uint32
	// inTopic means that the topic still has it, and therefore all that came later with its key.
	inTopic bool
}

// keyChanges is the latest changes of a key.
type keyChanges struct {
	partitions []partitionChange
	// writtenMs is the commit time of a change that this ingestion did not make, or 0.
	writtenMs int64
	// replayedIn is the number of the replay's latest write that changed the key, or 0.
	replayedIn int
}

type partitionChange struct {
	partition int32
	// offset leaves out the candidates, which are replayed in their order. timeMs does not, as partitions are replayed one by one.
	offset int64
	timeMs int64
}

// find examines the rows of the next sweep, and forgets what it has found before.
func (n *newerRows) find(ctx context.Context) error {
	r := n.run
	*n = newerRows{
		run: r, candidates: map[recordID]*candidate{}, changes: map[string]*keyChanges{}, read: map[routing.Target]readPosition{},
		oldestMs: math.MaxInt64, beganMs: r.o.Now().UnixMilli(),
	}
	if r.def.TableID == 0 {
		return nil
	}
	table, err := r.table()
	if err != nil || !table.Keyed() || table.Options.VersionedDeletes {
		return err
	}
	n.table = table
	n.ownSources = r.def.ownSources()
	n.onlyDeletes = table.UpsertsCommute()
	n.converter = convert.New(keysOnly(r.def.IngestionSpec, table), r.worker.schemas(), r.roundBytes)
	n.converter.SetTableOptions(table.Options)
	err = r.scanSweep(ctx, func(rows arrow.RecordBatch) (bool, error) {
		return true, n.addCandidates(ctx, appendRecords(nil, rows))
	})
	if err != nil || len(n.changes) == 0 {
		return err
	}
	if err := n.readTopic(ctx); err != nil {
		return err
	}
	return n.readChangelog(ctx)
}

// follow finds again if the table has other columns now, with which more records may give a key.
func (n *newerRows) follow(ctx context.Context, table *tablecatalog.Table) error {
	if n.table == nil || table == nil || table.Newest().ID == n.table.Newest().ID {
		return nil
	}
	return n.find(ctx)
}

// timeOf returns a candidate's timestamp. One in the future says nothing of when it was produced, and counts as the earliest.
func (n *newerRows) timeOf(record *convert.Record) int64 {
	if record.Timestamp > n.beganMs {
		return -1
	}
	return record.Timestamp
}

// keysOnly returns the settings that convert records to the primary key alone.
func keysOnly(spec protocol.IngestionSpec, table *tablecatalog.Table) protocol.IngestionSpec {
	spec.IgnoreExtra = true
	spec.Include = slices.DeleteFunc(slices.Clone(spec.Include), func(part string) bool { return !slices.Contains(table.Options.PrimaryKey, "_"+part) })
	return spec
}

// eachKey calls visit for each row or delete of some records. A record that gives none has an empty key and counts as a delete.
func (n *newerRows) eachKey(ctx context.Context, records []convert.Record, visit func(record *convert.Record, key []byte, deletes bool)) error {
	schema := n.table.Newest().Schema
	primaryKey := n.table.Options.PrimaryKey
	var b *convert.Batch
	changes, err := n.converter.Decode(ctx, records, schema)
	if err == nil {
		b, err = n.converter.Assemble(ctx, records, changes, arrowcast.Subset(schema, arrow.NewSchema(nil, nil), primaryKey...), primaryKey)
	}
	if errors.Is(err, convert.ErrSplit) && len(records) > 1 {
		if err := n.eachKey(ctx, records[:len(records)/2], visit); err != nil {
			return err
		}
		return n.eachKey(ctx, records[len(records)/2:], visit)
	}
	if err != nil {
		return err
	}
	for _, f := range b.Failures {
		visit(&records[f.Index], nil, true)
	}
	if len(b.Index) == 0 {
		return nil
	}
	keys := rowcodec.NewKeys(b.Rows, primaryKey)
	var key []byte
	for row, index := range b.Index {
		key = keys.Append(append(key[:0], primaryKeyTag), row)
		visit(&records[index], key, b.Deleted[index])
	}
	return nil
}

// A later record that cannot be decoded any more, as after a change of the format, may have been stored. Its own key then has to
// stand for the primary key. The tags keep the two kinds apart.
const primaryKeyTag, recordKeyTag = 'p', 'r'

func recordKey(record *convert.Record) string { return string(recordKeyTag) + string(record.Key) }

func (n *newerRows) addCandidates(ctx context.Context, records []convert.Record) error {
	for _, record := range records {
		n.candidates[recordID{record.Partition, record.Offset}] = &candidate{sum: checksum(&record)}
	}
	return n.eachKey(ctx, records, func(record *convert.Record, key []byte, _ bool) {
		if key == nil {
			return
		}
		c := n.candidates[recordID{record.Partition, record.Offset}]
		if c.keys == nil && record.Key != nil {
			n.watch(c, recordKey(record))
		}
		n.watch(c, string(key))
		n.oldestMs = min(n.oldestMs, max(n.timeOf(record), 0))
	})
}

func (n *newerRows) watch(c *candidate, key string) {
	c.keys = append(c.keys, key)
	if n.changes[key] == nil {
		n.changes[key] = &keyChanges{}
	}
}

// readTopic reads up to the end, not the progress, because buckets can be ahead of that.
func (n *newerRows) readTopic(ctx context.Context) error {
	in := n.run.input
	topic, err := in.topic()
	if err != nil {
		return nil // it has none of the candidates
	}
	first := map[int32]int64{}
	for id, c := range n.candidates {
		if offset, known := first[id.partition]; c.keys != nil && (!known || id.offset < offset) {
			first[id.partition] = id.offset
		}
	}
	for partition := range topic.Partitions() {
		state, err := in.state(ctx, partition)
		if err != nil {
			return err
		}
		from, err := n.run.o.Tables.OffsetForTimestamp(ctx, in.bucket(partition), n.oldestMs)
		if err != nil {
			return err
		}
		if offset, known := first[partition]; known {
			from = min(from, offset)
		}
		err = in.records(ctx, partition, max(from, state.LogStart), state.HighWatermark, func(records []convert.Record) (bool, error) {
			return true, n.eachKey(ctx, records, n.sawRecord)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (n *newerRows) sawRecord(record *convert.Record, key []byte, deletes bool) {
	c := n.candidates[recordID{record.Partition, record.Offset}]
	if c != nil && c.sum != checksum(record) {
		c = nil
	}
	if c != nil {
		c.inTopic = true
	}
	changes := n.changes[string(key)]
	if key == nil && c == nil && record.Key != nil {
		changes = n.changes[recordKey(record)]
	}
	if changes == nil || (n.onlyDeletes && !deletes) {
		return
	}
	at := slices.IndexFunc(changes.partitions, func(p partitionChange) bool { return p.partition == record.Partition })
	if at < 0 {
		at = len(changes.partitions)
		changes.partitions = append(changes.partitions, partitionChange{partition: record.Partition, offset: -1, timeMs: -1})
	}
	latest := &changes.partitions[at]
	latest.timeMs = max(latest.timeMs, record.Timestamp)
	if c == nil {
		latest.offset = max(latest.offset, record.Offset)
	}
}

// veto returns why a record that fits must not be stored, or nil. Where the order cannot be told, the row that is stored wins.
func (n *newerRows) veto(record *convert.Record) error {
	if t := n.run.def.Truncation; t != nil && t.Partition == record.Partition && t.Offset > record.Offset {
		return errors.New("not replayed: the table was truncated after it")
	}
	if n.table == nil {
		return nil
	}
	c := n.candidates[recordID{record.Partition, record.Offset}]
	if c == nil || c.keys == nil {
		return errors.New("not replayed: its key could not be compared with those of later records")
	}
	if !c.inTopic {
		return errors.New("not replayed: the topic no longer has it, so a newer record of its key may be gone too")
	}
	producedMs := n.timeOf(record)
	if n.trimmedMs >= max(producedMs, n.run.def.firstCreatedMs()) {
		return errors.New("not replayed: the table's changelog does not go back to its time, so a newer write of its key would not show")
	}
	for _, key := range c.keys {
		changes := n.changes[key]
		if changes.writtenMs > 0 && changes.writtenMs >= producedMs {
			return reason.ForWrittenSince()
		}
		for _, p := range changes.partitions {
			if p.partition == record.Partition && p.offset > record.Offset {
				return fmt.Errorf("not replayed: the newer record at offset %d has its key", p.offset)
			}
			if p.partition != record.Partition && p.timeMs >= producedMs {
				return fmt.Errorf("not replayed: a newer record in partition %d has its key", p.partition)
			}
		}
	}
	return nil
}

// vetoOfWritten is veto for a record of the latest write. It is nil if the record was stored before others changed its keys.
func (n *newerRows) vetoOfWritten(record *convert.Record) error {
	if n.table == nil {
		return nil
	}
	isIgnored := func(key string) bool { return key[0] == primaryKeyTag && n.changes[key].replayedIn != n.writes }
	if !slices.ContainsFunc(n.candidates[recordID{record.Partition, record.Offset}].keys, isIgnored) {
		return nil
	}
	return n.veto(record)
}
