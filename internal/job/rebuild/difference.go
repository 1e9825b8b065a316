package rebuild

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A view with totals of expired rows cannot be computed from the table that a statement leaves. So the statement stores its
// difference: the rows that it removes, and those that it adds. An updated row is in both, or in neither if it has expired meanwhile.
// Comparing the two tables instead would take the rows that have expired from only one of them for changed.
//
// Invariant: every view that has read the old table at the swap had begun to read it before the difference was taken. Otherwise the
// difference could lack its columns, or have a row that expired before the view could count it.

// differencePartBytes is the size at which a part of a difference ends.
const differencePartBytes = 8 << 20

// DifferenceNeeds is what the readers of a log need of a statement's difference.
type DifferenceNeeds struct {
	Columns []string
	// MaxBytes, unless 0, is the most that one of them can take. A statement that changes more fails.
	MaxBytes int64
	// Started has the readers that have stored a first round.
	Started []meta.TableID
}

// DifferenceReader returns nil if no job needs the differences of a log.
type DifferenceReader func(*tablecatalog.Table) (*DifferenceNeeds, error)

// SetDifferenceReader must be called before any rebuild runs.
func (s *Service) SetDifferenceReader(reader DifferenceReader) { s.differenceReader = reader }

// DifferencePart has some rows of a difference, as Arrow IPC streams. Either may be nil.
type DifferencePart struct {
	Removed []byte `json:"removed,omitempty"`
	Added   []byte `json:"added,omitempty"`
}

// storedDifference names the objects of a difference. Each attempt writes its own, so a late request of an earlier one changes none.
type storedDifference struct {
	Attempt int64 `json:"attempt"`
	Parts   int   `json:"parts"`
}

func (d storedDifference) objectName(part int) string {
	return fmt.Sprintf("%s%d-%d", differenceObjects, d.Attempt, part)
}

// DifferencePart returns one of the [Copy.DifferenceParts] of the statement that has replaced a table. It checks no rights.
func (s *Service) DifferencePart(ctx context.Context, old meta.TableID, number int) (DifferencePart, error) {
	r, err := loadRecord(s.o.Meta.View(), old)
	if err != nil {
		return DifferencePart{}, err
	}
	var part *DifferencePart
	if r.hasDifference() {
		err = s.getObject(ctx, r, r.Copy.Difference.objectName(number), &part)
	}
	if err == nil && part == nil {
		err = tableservice.Errorf(tableservice.DataLoss, "the object store lacks the rows that a statement has changed in table %q", r.Name)
	}
	if err != nil {
		return DifferencePart{}, err
	}
	return *part, nil
}

func (r *record) hasDifference() bool { return r.Copy != nil && r.Copy.Difference != nil }

// deleteUnusedDifferences removes those of a statement that has stopped.
func (s *Service) deleteUnusedDifferences(ctx context.Context, r *record) error {
	if r.Changes == nil || r.State == protocol.RebuildDone || s.differenceReader == nil {
		return nil
	}
	return s.withStore(ctx, func(ctx context.Context, store objstore.Store) error {
		objects, err := objstore.ListAll(ctx, store.List, s.objectKey(r, differenceObjects))
		if err != nil || len(objects) == 0 {
			return err
		}
		var keys []string
		for _, object := range objects {
			keys = append(keys, object.Key)
		}
		return store.Delete(ctx, keys...)
	})
}

// saveDifference returns nil unless the rebuild changes rows, and a job needs those.
func (a *attempt) saveDifference(ctx context.Context) (*storedDifference, error) {
	needs, err := a.differenceNeeds(a.old)
	if err != nil || needs == nil {
		return nil, err
	}
	a.differenceReaders = needs.Started
	changed, err := a.changedOffsets(ctx)
	if err != nil {
		return nil, err
	}
	w := newDifferenceWriter(a, *needs)
	starts, err := w.writeRemoved(ctx, changed)
	if err != nil {
		return nil, err
	}
	if err := w.writeAdded(ctx, starts); err != nil {
		return nil, err
	}
	if err := w.flush(ctx); err != nil {
		return nil, err
	}
	return &w.stored, nil
}

func (a *attempt) differenceNeeds(old *tablecatalog.Table) (*DifferenceNeeds, error) {
	if a.record.Changes == nil || a.service.differenceReader == nil || a.o.Meta.View().Level() < meta.LevelRelease0120 {
		return nil, nil
	}
	return a.service.differenceReader(old)
}

// errNewReader makes the attempt begin again, as a change of the schema does.
var errNewReader = fmt.Errorf("%w, or a view has begun to read it", errSchemaChanged)

// checkDifferenceReaders fails if a view has begun to read the old table since the difference was taken.
func (a *attempt) checkDifferenceReaders(old *tablecatalog.Table) error {
	needs, err := a.differenceNeeds(old)
	if err != nil || needs == nil {
		return err
	}
	isNew := func(reader meta.TableID) bool { return !slices.Contains(a.differenceReaders, reader) }
	if slices.ContainsFunc(needs.Started, isNew) {
		return errNewReader
	}
	return nil
}

// changedOffsets returns those of the rows that a statement deletes or updates.
func (a *attempt) changedOffsets(ctx context.Context) (OffsetSet, error) {
	changed := OffsetSet{}
	for page, bits := range a.record.Changes.Removed {
		changed[page] = slices.Clone(bits)
	}
	err := a.eachUpdated(ctx, func(rows arrow.RecordBatch, position func(int) []byte) error {
		for row := range int(rows.NumRows()) {
			if _, err := changed.Add(a.locate(position(row))); err != nil {
				return err
			}
		}
		return nil
	})
	return changed, err
}

// locate is the reverse of [Position], for the old table.
func (a *attempt) locate(position []byte) (_ meta.BucketID, offset int64) {
	id := meta.BucketID{Table: a.old.ID, Partition: partitionOf(position), Bucket: int32(binary.BigEndian.Uint32(position[8:]))}
	return id, int64(binary.BigEndian.Uint64(position[bucketPrefixBytes:]))
}

func (s OffsetSet) has(b meta.BucketID, offset int64) bool {
	bits := s[offsetPage{bucket: b, number: offset / pageOffsets}]
	return bits != nil && bitutil.BitIsSet(bits, int(offset%pageOffsets))
}

// ranges returns for each bucket, in order, the first and the end offset of each run of pages. A run ends with its last row in the set.
func (s OffsetSet) ranges() map[meta.BucketID][][2]int64 {
	ranges := map[meta.BucketID][][2]int64{}
	for _, page := range slices.SortedFunc(maps.Keys(s), func(a, b offsetPage) int { return cmp.Compare(a.number, b.number) }) {
		first := page.number * pageOffsets
		end := first + pageOffsets
		for end > first && !bitutil.BitIsSet(s[page], int(end-1-first)) {
			end--
		}
		own := ranges[page.bucket]
		if len(own) > 0 && own[len(own)-1][1] > first-pageOffsets {
			own[len(own)-1][1] = end
			continue
		}
		ranges[page.bucket] = append(own, [2]int64{first, end})
	}
	return ranges
}

// differenceWriter stores a difference in parts.
type differenceWriter struct {
	attempt  *attempt
	schema   *arrow.Schema
	maxBytes int64

	stored         storedDifference
	storedBytes    int64
	removed, added rowStream
}

// rowStream is an Arrow IPC stream that begins with its first row.
type rowStream struct {
	encoded bytes.Buffer
	writer  *ipc.Writer
}

func (s *rowStream) write(rows arrow.RecordBatch) error {
	if s.writer == nil {
		s.writer = ipc.NewWriter(&s.encoded, ipc.WithSchema(rows.Schema()))
	}
	return s.writer.Write(rows)
}

// end returns nil if the stream has no rows, and begins the next.
func (s *rowStream) end() ([]byte, error) {
	if s.writer == nil {
		return nil, nil
	}
	err := s.writer.Close()
	encoded := s.encoded.Bytes()
	*s = rowStream{}
	return encoded, err
}

func newDifferenceWriter(a *attempt, needs DifferenceNeeds) *differenceWriter {
	all := a.old.Newest().Schema.Fields()
	fields := slices.DeleteFunc(slices.Clone(all), func(f arrow.Field) bool { return !slices.Contains(needs.Columns, f.Name) })
	if len(fields) == 0 {
		fields = all[:1]
	}
	schema := arrowcast.WithExtensions(arrow.NewSchema(fields, nil))
	return &differenceWriter{attempt: a, schema: schema, maxBytes: needs.MaxBytes, stored: storedDifference{Attempt: a.number}}
}

// writeRemoved returns for each bucket the offset below which its rows had expired.
func (w *differenceWriter) writeRemoved(ctx context.Context, changed OffsetSet) (map[meta.BucketID]int64, error) {
	a := w.attempt
	ranges := changed.ranges()
	starts := map[meta.BucketID]int64{}
	for b := range bucketsOf(a.old) {
		if len(ranges[b.id]) == 0 {
			continue
		}
		state, err := a.o.Tables.Buckets.BucketState(ctx, tableservice.WireBucket(b.id))
		if err != nil {
			return nil, err
		}
		starts[b.id] = state.LogStart
		for _, offsets := range ranges[b.id] {
			if offsets[1] <= state.LogStart {
				continue
			}
			ticket := b.rangeTicket(a.old, max(offsets[0], state.LogStart), offsets[1])
			ticket.Columns = arrowcast.Names(w.schema)
			err := a.service.scan(ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
				return w.write(ctx, &w.removed, rows, func(row int) bool { return changed.has(b.id, info.BaseOffset+int64(row)) })
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return starts, nil
}

func (w *differenceWriter) writeAdded(ctx context.Context, starts map[meta.BucketID]int64) error {
	a := w.attempt
	err := a.eachUpdated(ctx, func(rows arrow.RecordBatch, position func(int) []byte) error {
		return w.write(ctx, &w.added, rows, func(row int) bool {
			id, offset := a.locate(position(row))
			start, exists := starts[id]
			return exists && offset >= start
		})
	})
	if err != nil {
		return err
	}
	return a.eachAdded(ctx, func(rows arrow.RecordBatch, _ *bucket) error {
		return w.write(ctx, &w.added, rows, func(int) bool { return true })
	})
}

// write adds the chosen rows of a batch that has at least the needed columns.
func (w *differenceWriter) write(ctx context.Context, to *rowStream, rows arrow.RecordBatch, isChosen func(row int) bool) error {
	chosen := slices.DeleteFunc(sequence(int(rows.NumRows())), func(row int32) bool { return !isChosen(int(row)) })
	if len(chosen) == 0 {
		return nil
	}
	var columns []arrow.Array
	for _, f := range w.schema.Fields() {
		columns = append(columns, rows.Column(rows.Schema().FieldIndices(f.Name)[0]))
	}
	taken, err := arrowcast.Take(array.NewRecordBatch(w.schema, columns, rows.NumRows()), chosen)
	if err != nil {
		return err
	}
	if w.heldBytes() >= differencePartBytes {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	if err := to.write(taken); err != nil {
		return err
	}
	if w.maxBytes > 0 && w.storedBytes+w.heldBytes() > w.maxBytes {
		return &StopError{Reason: fmt.Sprintf("a view with the plan append keeps expired rows of the table, and can follow a statement that "+
			"changes at most %d MiB; change fewer rows at once", w.maxBytes>>20)}
	}
	return nil
}

func (w *differenceWriter) heldBytes() int64 {
	return int64(w.removed.encoded.Len() + w.added.encoded.Len())
}

func (w *differenceWriter) flush(ctx context.Context) (err error) {
	w.storedBytes += w.heldBytes()
	var part DifferencePart
	if part.Removed, err = w.removed.end(); err != nil {
		return err
	}
	if part.Added, err = w.added.end(); err != nil {
		return err
	}
	name := w.stored.objectName(w.stored.Parts)
	w.stored.Parts++
	return w.attempt.service.putObject(ctx, w.attempt.record, name, part)
}
