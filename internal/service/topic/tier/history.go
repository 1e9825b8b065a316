package tier

import (
	"context"
	"sort"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// isOfHistory reports whether an object that ends within a log may have that log's records.
//
// All records of one leader epoch come from one log. So if this log has that epoch at or after the object's last offset, both are
// equal up to that offset. Where the epoch begins does not matter, and releases before 0.10.0 could record that too late.
func isOfHistory(files *kafkalog.Log, s segment) bool {
	if _, isKnown := files.EpochForOffset(s.end - 1); !isKnown || s.epoch < 0 {
		return true
	}
	epoch, end := files.EndOffsetForEpoch(s.epoch)
	last, _ := files.EpochForOffset(end - 1)
	return epoch == s.epoch && last == s.epoch && s.end <= end
}

// correctEpochs gives the objects that do not fit the log the epoch of their last batch. A release before 0.10.0 could take
// the one in the key from an epoch file with a late start. An object that cannot be read stays hidden until the next listing.
func (r *replica) correctEpochs(ctx context.Context, objects []segment) {
	files := r.log.Segments()
	for i, s := range objects {
		if s.end <= files.LogStart() || s.end > files.LogEnd() || isOfHistory(files, s) {
			continue
		}
		if epoch, err := r.lastEpochOf(ctx, s); err == nil {
			objects[i].epoch = max(s.epoch, epoch)
		}
	}
}

func (r *replica) lastEpochOf(ctx context.Context, s segment) (epoch int32, _ error) {
	if known, isKnown := r.lastEpochs.Load(s.key); isKnown {
		return known.(int32), nil
	}
	x, _, err := r.indexRequest(s).Load(ctx)
	if err != nil || len(x.chunks) == 0 {
		return s.epoch, err
	}
	data, _, err := r.chunkRequest(s, x, x.chunks[len(x.chunks)-1]).Load(ctx)
	for err == nil && len(data) > 0 {
		var b batch.Batch
		b, data, err = batch.Next(data)
		if err == nil {
			epoch = b.LeaderEpoch()
		}
	}
	if err == nil {
		r.lastEpochs.Store(s.key, epoch)
	}
	return epoch, err
}

// reportLateEpoch reports an epoch file that places the start of an object's epoch after that object. It hides no object, and a log
// corrects only the starts among its local records.
func (r *replica) reportLateEpoch(chain []segment) {
	for _, s := range chain {
		if epoch, isKnown := r.log.Segments().EpochForOffset(s.end - 1); !isKnown || epoch >= s.epoch {
			continue
		}
		if r.hasLateEpoch.CompareAndSwap(false, true) {
			r.manager.o.Events.LateEpoch(r.log.String(), s.epoch, s.end-1)
		}
		return
	}
}

// latestHistory returns the objects, which are sorted by base offset, without those that begin within an object of a later leader
// epoch. Such an object repeats a part of the later one, or has records that an unclean election discarded. A log that has lost its
// leader epochs with its disk cannot recognise those in any other way.
//
// No object counts as beginning before logStart, since retention may have deleted the one that replaced its first records.
func latestHistory(objects []segment, logStart int64) []segment {
	begins := func(i int) int64 { return max(objects[i].base, logStart) }
	superseded := make([]bool, len(objects))
	for _, later := range objects {
		first := sort.Search(len(objects), func(i int) bool { return begins(i) >= later.base })
		for i := first; i < len(objects) && begins(i) < later.end; i++ {
			if epoch := objects[i].epoch; epoch >= 0 && epoch < later.epoch {
				superseded[i] = true
			}
		}
	}
	kept := make([]segment, 0, len(objects))
	for i, s := range objects {
		if !superseded[i] {
			kept = append(kept, s)
		}
	}
	return kept
}
