package broker

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// readEach reads every partition, in order, within the limits of the request. It reports whether the answer may be sent
// now: enough was found, or something that the client must know at once.
func (f *fetchAnswer) readEach(ctx context.Context) (ready bool) {
	left := f.maxBytes
	var total int64
	for i := range f.items {
		it := &f.items[i]
		limit := max(min(int64(it.maxBytes), left), 0)
		it.found = f.read(ctx, it, int(limit), total == 0 && !f.overQuota)
		total += it.found.size
		left -= it.found.size
		ready = ready || it.found.isNews() || it.found.records.Partial()
	}
	return ready || total >= f.minBytes || (len(f.items) == 0 && f.session == nil)
}

// isNews reports whether the client must not wait for more.
func (r *fetched) isNews() bool {
	return r.code != codeNone || r.diverging.epoch >= 0 || r.preferred != nil
}

// read reads one partition. minOne returns the first batch even if it is larger than maxBytes.
func (f *fetchAnswer) read(ctx context.Context, it *fetchItem, maxBytes int, minOne bool) fetched {
	if it.err != nil {
		return f.failed(it.err)
	}
	diverging, err := checkEpochs(it)
	if err != nil {
		return f.failed(err)
	}
	if diverging.epoch >= 0 {
		maxBytes, minOne = 0, false
	}
	if f.isProbe && !it.log.Config().CleanupPolicy.Compacts() {
		minOne = false
	}
	r, err := f.readLog(ctx, it, maxBytes, minOne)
	if diverging.epoch >= 0 && codeOf(err) == codeOffsetOutOfRange {
		err = nil // the client truncates to where it diverged
	}
	loading := err != nil && errors.Is(err, ctx.Err())
	if err != nil && !loading {
		failed := f.failed(err)
		if f.replica { // where a follower that is out of range starts again
			failed.logStart = r.Offsets.LogStart
		}
		return failed
	}
	size := r.Records.Len()
	if size == 0 {
		r.Records.Release()
		r.Records = partition.Records{}
	}
	return fetched{
		highWatermark: r.Offsets.HighWatermark,
		lastStable:    r.Offsets.LastStable,
		logStart:      r.Offsets.LogStart,
		logEnd:        r.Offsets.LogEnd,
		notDue:        r.NotDue,
		preferred:     it.preferred,
		aborted:       r.Aborted,
		records:       r.Records,
		loading:       loading,
		size:          size,
		diverging:     diverging,
		generation:    r.Generation,
	}
}

func (f *fetchAnswer) failed(err error) fetched {
	code := fetchCode(err, f.version)
	return fetched{
		code: code, highWatermark: -1, lastStable: -1, logStart: -1, diverging: epochEnd{noEpoch, -1},
		namesLeader: code == codeNotLeaderOrFollower || code == codeFencedLeaderEpoch,
	}
}

// checkEpochs compares the leader epochs that the client knows with the log. A client whose last record was written in an
// epoch that ended earlier, or that the log does not have, has diverged from the log.
func checkEpochs(it *fetchItem) (epochEnd, error) {
	none := epochEnd{noEpoch, -1}
	if err := it.log.CheckLeaderEpoch(it.currentEpoch); err != nil {
		return none, err
	}
	if it.diverged != nil {
		return *it.diverged, nil
	}
	if it.lastEpoch < 0 {
		return none, nil
	}
	epoch, end := it.log.EndOffsetForEpoch(it.lastEpoch)
	switch {
	case epoch < 0 || end < 0:
		return none, errDivergedEpoch
	case epoch < it.lastEpoch || end < it.offset:
		return epochEnd{epoch, end}, nil
	}
	return none, nil
}

// release releases all records that were read.
func (f *fetchAnswer) release() {
	for i := range f.items {
		f.items[i].found.records.Release()
		f.items[i].found.records = partition.Records{}
	}
}

// park waits until min bytes can be read, a partition has other news, max wait is over, or the connection stops reading
// requests. It starts no goroutine: a session is told of its logs' changes, and a fetch without one registers one waker on all logs.
// Its only error is errWaitsLonger.
func (f *fetchAnswer) park(w *answerWriter) error {
	changed := f.changed
	if f.session == nil {
		waker := w.takeWaker()
		changed = waker.C()
		for i := range f.items {
			if log := f.items[i].log; log != nil {
				log.Watch(waker)
			}
		}
		defer func() {
			for i := range f.items {
				if log := f.items[i].log; log != nil {
					log.Unwatch(waker)
				}
			}
		}()
	}
	deadline, atDeadline := f.deadline, error(nil)
	if !w.yieldAt.IsZero() && w.yieldAt.Before(deadline) {
		deadline, atDeadline = w.yieldAt, errWaitsLonger
	}
	expired := w.alarm.start(deadline)
	defer w.alarm.stop()
	for stale := false; !f.enough(); {
		if !stale && f.followerIsStale() {
			stale, expired, atDeadline = true, w.alarm.start(time.Now().Add(watermarkDelay)), nil
		}
		select {
		case <-changed:
			if f.session != nil && !f.collect(w.server) {
				return nil
			}
		case <-expired:
			return atDeadline
		case <-w.hurry: // also when the connection is gone
			return nil
		}
	}
	return nil
}

// takeWaker returns the connection's waker, registered with no log.
func (w *answerWriter) takeWaker() *partition.Waker {
	if w.waker == nil {
		w.waker = partition.NewWaker()
	}
	select {
	case <-w.waker.C():
	default:
	}
	return w.waker
}

// enough reports whether a parked fetch can be answered. It looks at positions, and reads again only what has moved.
func (f *fetchAnswer) enough() bool {
	var total int64
	for i := range f.items {
		it := &f.items[i]
		probe := f.read(noWait, it, 0, false) // reads no records
		if probe.isNews() {
			return true
		}
		if it.found.loading || f.bound(&probe) != f.bound(&it.found) && f.bound(&probe) > it.offset {
			if f.minBytes <= 1 && !it.found.loading && it.log.OnDisk() {
				return true
			}
			it.found.records.Release()
			it.found = f.read(noWait, it, int(it.maxBytes), true)
			it.found.size = min(it.found.size, int64(it.maxBytes)) // a larger first batch counts as Kafka counts it
		}
		total += it.found.size
		if total >= f.minBytes || it.found.isNews() || it.found.records.Partial() {
			return true
		}
	}
	return f.isProbe && !f.loading() // a probe may never get a byte
}

func (f *fetchAnswer) bound(r *fetched) int64 {
	if f.replica {
		return r.logEnd
	}
	if f.isolation == partition.ReadCommitted {
		return r.lastStable - r.notDue
	}
	return r.highWatermark - r.notDue
}
