package ingest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// These bound the marks of one partition, on average, of one change of the metadata, and of all ingestions. A mark takes about 15 bytes.
	savedMarksOfPartition, maxSavedMarks, savedMarksOfCluster = 1024, 8192, 1 << 17
	// maxSavedBytes keeps a swap within one entry of the metadata's log, however many ingestions fill the table.
	maxSavedBytes = 256 << 10
	// An ingestion notes its positions savesPerAge times within the age of its oldest rows, and at least every maxTimesInterval.
	savesPerAge      = 64
	maxTimesInterval = time.Hour
)

// savedTimes is the value of [timesKey]: a [storedTimes] for rows that no longer name their offsets in the topic, because a rebuild has
// copied them or they have left the table's log.
type savedTimes struct {
	jobrecord.Record
	Partitions map[int32]savedMarks `json:"partitions"`
}

type savedMarks struct {
	// Deltas has the offset and the time in ms of each mark, less those of the one before.
	Deltas [][2]int64 `json:"deltas"`
	End    int64      `json:"end"`
}

func timesKey(source uint64) string { return fmt.Sprintf("ingestion-times/%016x", source) }

// savedMarksOfEach is an ingestion's share of the marks, since every node holds all metadata in memory.
func (x definitionIndex) savedMarksOfEach() int {
	return min(maxSavedMarks, savedMarksOfCluster/max(len(x.byName), 1))
}

// loadSavedTimes also returns the version of the key, which is 0 if none were saved.
func loadSavedTimes(view *meta.State, d *definition) (*storedTimes, uint64, error) {
	var saved savedTimes
	_, err := jobrecord.Load(view, timesKey(d.Source), &saved)
	return saved.decode(), saved.Version, err
}

func (s savedTimes) decode() *storedTimes {
	times := newStoredTimes(maxTimeMarks)
	for partition, saved := range s.Partitions {
		var m timeMark
		for _, delta := range saved.Deltas {
			m.offset += delta[0]
			m.ms += delta[1]
			times.add([]protocol.SourceRange{{Partition: partition, First: m.offset, Last: saved.End - 1}}, m.ms)
		}
	}
	return times
}

// lifetimeMs returns the age after which the time of a record no longer matters, or 0 if there is none. The rows of a table with
// a row TTL may outlive their changes.
func lifetimeMs(o protocol.Options) int64 {
	if o.RetentionMs > 0 && o.RowTTLColumn == "" {
		return max(o.RetentionMs, o.RowTTLMs)
	}
	return o.RetentionMs
}

// toSaved returns about limit marks at most. Of those beyond the [lifetimeMs], the newest stands for all. It needs compact.
func (t *storedTimes) toSaved(table *tablecatalog.Table, now time.Time, limit int) savedTimes {
	keptMs := lifetimeMs(table.Options)
	fewer := newStoredTimes(limit)
	for partition, marks := range t.marks {
		for keptMs > 0 && len(marks) > 1 && marks[1].ms < now.UnixMilli()-keptMs {
			marks = marks[1:]
		}
		fewer.marks[partition] = slices.Clone(marks)
	}
	fewer.reduceTo(min(limit, savedMarksOfPartition*len(t.marks)))

	saved := savedTimes{Partitions: map[int32]savedMarks{}}
	for partition, marks := range fewer.marks {
		var deltas [][2]int64
		var previous timeMark
		for _, m := range marks {
			deltas = append(deltas, [2]int64{m.offset - previous.offset, m.ms - previous.ms})
			previous = m
		}
		saved.Partitions[partition] = savedMarks{Deltas: deltas, End: t.ends[partition]}
	}
	return saved
}

// saveInterval keeps the rounding of times small beside the age of the rows, or the retention. It needs compact.
func (t *storedTimes) saveInterval(table *tablecatalog.Table, now time.Time) time.Duration {
	var ageMs int64
	for _, marks := range t.marks {
		ageMs = max(ageMs, now.UnixMilli()-marks[0].ms)
	}
	if table.Options.RetentionMs > 0 {
		ageMs = min(ageMs, table.Options.RetentionMs)
	}
	return min(time.Duration(ageMs/savesPerAge)*time.Millisecond, maxTimesInterval)
}

// saveTimes notes that the records below the worker's positions were stored by now, if that is due. A failure only makes the times
// less exact.
func (w *worker) saveTimes(ctx context.Context) {
	p, _ := w.tracker.snapshot()
	if w.def.Refills != "" || w.def.TableID == 0 || p.offsets() == w.timedOffsets || w.o.Now().Before(w.timesDue) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	if err := w.extendSavedTimes(ctx, p); err != nil {
		w.log.Debug("the times of the ingestion's rows were not saved", "error", err)
		return
	}
	w.timedOffsets = p.offsets()
}

func (w *worker) extendSavedTimes(ctx context.Context, p progress) error {
	view := w.o.Meta.View()
	if _, exists := view.Get(w.def.progressKey()); !exists { // the times were deleted with it
		return nil
	}
	table, err := w.o.Catalog.ByID(w.def.TableID)
	if err != nil {
		return err
	}
	times, version, err := loadSavedTimes(view, w.def)
	if err != nil {
		return err
	}
	var stored []protocol.SourceRange
	for partition := range int32(len(p.Positions)) {
		first := max(times.ends[partition], p.start(partition))
		if next := p.position(partition).Next; next > first {
			stored = append(stored, protocol.SourceRange{Partition: partition, First: first, Last: next - 1})
		}
	}
	if len(stored) == 0 {
		return nil
	}
	now := w.o.Now()
	times.add(stored, now.UnixMilli())
	times.compact()
	w.timesDue = now.Add(times.saveInterval(table, now))
	saved := times.toSaved(table, now, w.definitions.index().savedMarksOfEach())
	_, err = jobrecord.Swap(ctx, w.o.Meta, timesKey(w.def.Source), version, saved, errChanged)
	if _, exists := w.o.Meta.View().Get(w.def.progressKey()); err == nil && !exists { // it was deleted meanwhile
		return jobrecord.Remove(ctx, w.o.Meta, timesKey(w.def.Source))
	}
	return err
}

// timesObserver saves the times of the ingestions that fill a table, when a rebuild copies it.
type timesObserver struct {
	refills  *Refills
	table    *tablecatalog.Table
	bySource map[uint64]*storedTimes
}

// ObserveCopy implements [rebuild.Filler].
func (rf *Refills) ObserveCopy(table *tablecatalog.Table) rebuild.Observer {
	o := &timesObserver{refills: rf, table: table, bySource: map[uint64]*storedTimes{}}
	filling := rf.definitions.index().byTableID[table.ID]
	for _, d := range filling {
		o.bySource[d.Source] = newStoredTimes(maxTimeMarks / len(filling))
	}
	if len(o.bySource) == 0 {
		return nil
	}
	return o
}

func (o *timesObserver) Observe(batch protocol.Batch) {
	if times := o.bySource[batch.Source]; times != nil {
		times.add(batch.SourceRanges, batch.CommitTimestamp)
	}
}

func (o *timesObserver) Finish(swap *tablecatalog.Change) error {
	x := o.refills.definitions.index()
	limit := min(x.savedMarksOfEach(), maxSavedMarks/len(o.bySource))
	bytes := 0
	for _, d := range x.byTableID[o.table.ID] {
		times := o.bySource[d.Source]
		if times == nil {
			continue
		}
		saved, _, err := loadSavedTimes(x.view, d)
		if err != nil {
			return err
		}
		times.prepend(saved)
		put := jobrecord.Put(timesKey(d.Source), times.toSaved(o.table, o.refills.o.Now(), limit))
		bytes += len(put.Key) + len(put.Value)
		if bytes <= maxSavedBytes {
			swap.Command.Put = append(swap.Command.Put, put)
		}
	}
	return nil
}
