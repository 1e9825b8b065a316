package kvtablet

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// Write is a batch of upserts and deletes, applied in order and atomically.
type Write struct {
	// Rows has the key, without nulls, and any other columns of one schema version, which Columns identifies.
	Rows    arrow.RecordBatch
	Columns arrowcast.Version
	// Changes is nil, or has a change type per row: -D deletes, -U is ignored, the others upsert.
	Changes []byte
	// Omitted is nil, or has a bitmap per row of the Columns that it lacks, as in flightrpc.PutBatch.
	Omitted []byte
	// WriterID and Sequence are both -1 for a writer that is not idempotent.
	WriterID int64
	Sequence int32
	Codec    arrowbatch.Codec
	// Source, unless nil, is stored with the changes. A write that changes nothing does not move its positions.
	Source *arrowbatch.Source
	// Unchanged, unless nil, is checked atomically with the write.
	Unchanged *Unchanged
	// Admit, unless nil, may refuse the write. [Tablet.AwaitSubmitted] waits for every write that it has admitted.
	Admit func() error
	// Verbatim makes upserts replace the stored rows and tombstones, whatever the merge rule.
	Verbatim bool

	onlyExpired bool // see changelog.ignoreUnexpired
}

// OnlyMissing returns a range that makes a verbatim write keep the stored rows, if its source has it. The range moves no position.
// Releases before 0.7.0 ignore it.
func OnlyMissing() arrowbatch.SourceRange { return arrowbatch.SourceRange{Partition: -4, Last: -1} }

// Pending is a write that is in the changelog.
type Pending struct {
	// Appended has the offsets of its changes. Last is below First if there are none.
	logtablet.Appended

	life    *lifetime
	log     *logtablet.Pending
	applied <-chan struct{}
}

// Wait returns when the write is durable and no read can miss it.
func (p *Pending) Wait(ctx context.Context) error {
	if err := p.log.Wait(ctx); err != nil {
		return err
	}
	return p.life.await(ctx, p.applied)
}

// Submit merges a write and appends its changes. A retried write is recognised first and changes nothing. After an
// error nothing of the write is stored; [arrowbatch.ErrTooLarge] means that its changes do not fit one batch.
func (t *Tablet) Submit(ctx context.Context, w Write) (*Pending, error) {
	return t.changelog.submit(ctx, w)
}

func (c *changelog) submit(ctx context.Context, w Write) (p *Pending, err error) {
	entries, entryOf := distinctKeys(w.Rows, c.o.Table.PrimaryKey)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.life.ctx, cancel)()
	w, err = c.withoutChanged(ctx, w, entries, entryOf) // most of it, while other writes go on
	if err != nil {
		return nil, cmp.Or(c.life.Err(), err)
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	err = c.life.use(func() error {
		log, err := c.o.Log.Duplicate(w.WriterID, w.Sequence)
		if log == nil && err == nil {
			log, err = c.o.Log.Overlap(w.Source)
		}
		if log == nil && err == nil {
			log, err = c.write(ctx, w, entries, entryOf)
		}
		if err != nil {
			return cmp.Or(c.life.Err(), err)
		}
		p = &Pending{log.Batches[0], c.life, log, c.prewrite.drained()}
		return nil
	})
	return p, err
}

// distinctKeys returns the keys in order, in which Pebble reads them fastest, and each row's index among them.
func distinctKeys(rows arrow.RecordBatch, columns []string) (entries []entry, entryOf []int32) {
	var (
		memory arena
		key    []byte
	)
	keys, encoder := make([][]byte, rows.NumRows()), rowcodec.NewKeys(rows, columns)
	for row := range keys {
		key = encoder.Append(key[:0], row)
		keys[row] = memory.copy(key)
	}
	order := make([]uint32, len(keys))
	for row := range order {
		order[row] = uint32(row)
	}
	sortByKey(order, func(row uint32) []byte { return keys[row] })
	entries, entryOf = make([]entry, 0, len(keys)), make([]int32, len(keys))
	for i, row := range order {
		if i == 0 || !bytes.Equal(keys[row], entries[len(entries)-1].key) {
			entries = append(entries, entry{key: keys[row]})
		}
		entryOf[row] = int32(len(entries) - 1)
	}
	return entries, entryOf
}

func (c *changelog) write(ctx context.Context, w Write, entries []entry, entryOf []int32) (pending *logtablet.Pending, err error) {
	if err := c.o.Log.CheckUnsealed(); err != nil { // also a write that changes nothing here may change the table's successor
		return nil, err
	}
	if w.Admit != nil {
		if err := w.Admit(); err != nil {
			return nil, err
		}
	}
	w, err = c.withoutChanged(ctx, w, entries, entryOf)
	if err != nil {
		return nil, err
	}
	// An update logs two rows, and cells take a little more than Arrow values.
	release, err := c.o.Env.merging.Run(ctx, 3*BatchBytes(w.Rows), func(limit int) (err error) {
		if pending, err = c.writeWithin(ctx, w, entries, entryOf, limit); err != nil {
			for i := range entries { // the next attempt must not take merged values for stored ones
				entries[i].value = nil
			}
		}
		return err
	})
	if err == nil {
		release()
	}
	return pending, err
}

// readCurrent fills in the values of the entries, and returns the write that is to be merged with them.
func (c *changelog) readCurrent(w Write, entries []entry, entryOf []int32, limit int) (Write, error) {
	stored := c.prewrite.resolve(entries) // first, since a key that has left the buffer has been applied
	if !w.onlyExpired {
		_, _, err := c.rows.readStored(entries, stored, limit)
		return w, err
	}
	if _, _, err := c.rows.readStored(entries, slices.Clone(stored), limit); err != nil { // which reuses the slice
		return w, err
	}
	return c.ignoreUnexpired(w, entries, entryOf, stored)
}

func (c *changelog) writeWithin(ctx context.Context, w Write, entries []entry, entryOf []int32, limit int) (*logtablet.Pending, error) {
	w, err := c.readCurrent(w, entries, entryOf, limit)
	if err != nil {
		return nil, err
	}
	m, err := newMerger(c.o.Table, c.o.Versions(), w, limit)
	if err != nil {
		return nil, err
	}
	merge, retracts := m.merge, IsRetraction(w.Source)
	blocked := newBlockedUpserts(w.Source, entryOf)
	if retracts {
		merge = m.retract
	} else if c.o.Table.VersionedDeletes {
		ms := deleteTimeOf(w.Source, c.o.Now().UnixMilli())
		versionAt := m.stored.newest.Schema.FieldIndices(c.o.Table.VersionColumn)[0]
		merge = (&versionedDeletes{merger: m, versionAt: versionAt, deletedMs: ms, expiry: ms - c.o.Table.DeleteRetentionMs, blocked: blocked}).merge
	}
	changed, added := make([]bool, len(entries)), int64(0)
	for row, at := range entryOf {
		before := len(m.changes)
		added -= rowsIn(entries[at].value)
		if entries[at].value, err = merge(entries[at].value, row); err != nil {
			return nil, err
		}
		added += rowsIn(entries[at].value)
		changed[at] = changed[at] || len(m.changes) > before
	}
	if overlap := blocked.overlap(); overlap != nil {
		refused := c.o.Log.Skip(w.WriterID, w.Sequence)
		refused.Batches[0].Overlap = overlap
		return refused, nil
	}
	c.o.Env.counters.WrittenRows.Add(int64(len(entryOf)))
	if len(m.changes) == 0 {
		return c.o.Log.Skip(w.WriterID, w.Sequence), nil
	}
	header, rows := arrowbatch.Header{SchemaID: m.stored.newest.ID, WriterID: w.WriterID, Sequence: w.Sequence}, m.stored.decode()
	message, err := arrowbatch.NewMessage(rows, w.Codec)
	if err != nil {
		return nil, err
	}
	batch, err := arrowbatch.Assemble(header, c.o.Log.CompressLarge(message, header.SchemaID), m.changes)
	if errors.Is(err, arrowbatch.ErrTooLarge) && w.Codec != arrowbatch.Zstd {
		batch, err = arrowbatch.Encode(header, rows, m.changes, arrowbatch.Zstd)
	}
	if err == nil {
		batch, err = batch.WithSource(w.Source)
	}
	if err != nil {
		return nil, err
	}
	kept := entries[:0]
	for at, e := range entries {
		if changed[at] && !retracts {
			kept = append(kept, e)
		}
	}
	u, memory := newUpdate(kept), c.o.Env.prewrite
	u.added, u.replayCost = added, replayCost(rows)
	u.keepsExpired = hasDeleteTime(w.Source)
	u.held = memory.Share(int64(max(u.bytes, m.stored.size) + entryOverhead*len(entries)))
	if err := memory.Acquire(ctx, u.held); err != nil {
		return nil, err
	}
	pending, err := c.o.Log.Submit(ctx, batch)
	if err != nil {
		memory.Release(u.held)
		return nil, err
	}
	u.end, u.replacing = pending.Batches[0].Last+1, firstReplacing(pending.Batches[0].First, m.changes)
	u.writtenMs = WriteTimeOf(w.Source, pending.Batches[0].Timestamp)
	c.prewrite.push(u)
	return pending, nil
}
