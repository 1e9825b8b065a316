package ingest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition/rewind"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// A partition that has rewound below an ingestion's position has new records at offsets that the buckets refuse as stored. The reader
// stops there, and the follower starts the ingestion again under a new source, at the end of the rewind.

// rewoundTo returns the lowest end of the rewinds that a partition's position has not been compared with, if an offset is above it.
func (p *progress) rewoundTo(partition int32, offset int64, history rewind.History) (end int64, isRewound bool) {
	end = offset
	for _, r := range history.Rewinds {
		if r.AtMs > p.StartedMs && r.Epoch > p.PassedRewinds[partition] {
			end = min(end, r.End)
		}
	}
	return end, end < offset
}

// checkRewinds fails if the partition has rewound below what was read. Otherwise it notes the rewinds in the progress, before the
// position can pass their ends.
func (r *reader) checkRewinds(ctx context.Context) error {
	topic, err := r.input.topic()
	if err != nil {
		return err
	}
	history := rewindstate.Of(r.worker.o.Meta.View(), topic, r.partition)
	if history.IsPending {
		return tableservice.Errorf(tableservice.Unavailable, "partition %d may have lost records, and waits for its leader", r.partition)
	}
	if len(history.Rewinds) == 0 {
		return nil
	}
	if err := r.passLateRewinds(ctx, history); err != nil {
		return err
	}
	saved, _ := r.worker.tracker.snapshot()
	stored := saved.position(r.partition).Next
	if end, isRewound := saved.rewoundTo(r.partition, stored, history); isRewound {
		return r.input.lose(ctx, r.partition, fmt.Sprintf("ended at offset %d, but was read up to %d", end, stored))
	}
	if _, isRewound := saved.rewoundTo(r.partition, r.next, history); isRewound {
		return tableservice.Errorf(tableservice.Unavailable, "partition %d has lost records that are still being stored", r.partition)
	}
	if history.Epoch() > saved.PassedRewinds[r.partition] {
		r.pass(history.Epoch())
	}
	return nil
}

// passLateRewinds passes those that the last stored record is newer than, since the partition still has it. A controller with an old
// view can mark an epoch that has begun, and starting again at its end would store records twice.
func (r *reader) passLateRewinds(ctx context.Context, history rewind.History) error {
	saved, _ := r.worker.tracker.snapshot()
	at := saved.position(r.partition)
	if _, isRewound := saved.rewoundTo(r.partition, at.Last+1, history); !isRewound || at.Sum == 0 {
		return nil
	}
	state, err := r.input.state(ctx, r.partition)
	if err != nil || at.Last < state.LogStart || at.Last >= state.HighWatermark {
		return err
	}
	if found, err := r.input.checksumAt(ctx, r.partition, at.Last); err != nil || found != at.Sum {
		return err
	}
	for _, late := range history.Rewinds {
		if late.End <= at.Last {
			r.pass(late.Epoch)
		}
	}
	return nil
}

// pass notes that the rewinds up to an epoch do not apply to the position.
func (r *reader) pass(epoch int32) {
	r.worker.tracker.update(func(p *progress) {
		passed := map[int32]int32{}
		maps.Copy(passed, p.PassedRewinds)
		passed[r.partition] = max(passed[r.partition], epoch)
		p.PassedRewinds = passed
	})
}

// restartAfterRewinds ends the run with a new source, if rewinds explain all of the definition's losses. It is called between rounds.
func (f *follower) restartAfterRewinds(ctx context.Context, topic *meta.Topic) error {
	if len(f.def.Lost) == 0 || f.def.Refills != "" || f.def.checkNotRefilled(f.o.Meta.View()) != nil {
		return nil
	}
	start, isExact := f.positionsAfterRewinds(ctx, topic)
	if !isExact {
		return nil
	}
	if f.def.TableID != 0 { // so that no rebuild from the topic drops the rows of the lost records unasked
		if err := f.o.Catalog.NoteEdit(ctx, f.def.TableID, tablecatalog.SourceLost); err != nil {
			return err
		}
	}
	// The new definition stops this worker, which has yet to remove the old source.
	finishing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(saveTimeout, cancel) })
	defer stop()
	restarted := *f.def
	err := f.worker.starter.startAt(finishing, &restarted, topic, start)
	if err != nil && !errors.Is(err, errChanged) {
		return err
	}
	f.log.Warn("the topic has lost records that the table has; the ingestion goes on with the new ones", "partitions", f.def.Lost)
	f.run.redefined = true
	return nil
}

// positionsAfterRewinds returns where each partition goes on, and whether no bucket has a record from there on. An earlier worker may have
// stored more than its saved progress says, so a partition that has not rewound must first reach the end that it had in this run.
func (f *follower) positionsAfterRewinds(ctx context.Context, topic *meta.Topic) (start []position, isExact bool) {
	saved, _ := f.worker.tracker.snapshot()
	for partition := range topic.Partitions() {
		history := rewindstate.Of(f.o.Meta.View(), topic, partition)
		at := saved.position(partition)
		end, isRewound := saved.rewoundTo(partition, at.Next, history)
		isLost := f.def.Lost[partition] != ""
		if history.IsPending || isRewound != isLost { // its reader has yet to look, or no rewind explains the loss
			return nil, false
		}
		if isRewound {
			start = append(start, position{Next: end})
			continue
		}
		isFailing := f.worker.job.Failure(storingPart(partition)) != nil || f.held[partition]
		if isFailing || !f.hasPassedFirstEnd(ctx, partition, at.Next, history) {
			return nil, false
		}
		start = append(start, at)
	}
	return start, true
}

// hasPassedFirstEnd reports whether an offset has reached the end that its partition had when this was first asked, and that of its
// latest rewind. A transaction whose marker was lost is open again, and hides records that a bucket may have.
func (f *follower) hasPassedFirstEnd(ctx context.Context, partition int32, offset int64, history rewind.History) bool {
	if n := len(history.Rewinds); n > 0 && offset < history.Rewinds[n-1].End {
		return false
	}
	if _, isKnown := f.firstEnds[partition]; !isKnown {
		state, err := f.run.input.state(ctx, partition)
		if err != nil {
			return false // its reader reports that
		}
		f.firstEnds[partition] = state.HighWatermark
	}
	return offset >= f.firstEnds[partition]
}
