package ingest

import (
	"maps"
	"sync"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// tracker holds a worker's progress between saves, and the ends of its partitions. It is safe for concurrent use.
type tracker struct {
	// touched has a value if the progress or the failures may have changed since it was last received from.
	touched chan struct{}

	mu       sync.Mutex
	loaded   bool
	progress progress
	ends     map[int32]int64
	// acknowledged is the field of that name in the last [backlog].
	acknowledged []int64
	// inherited is the failure of an earlier worker. It lasts while stalledAt has the position of a partition.
	inherited string
	stalledAt map[int32]int64
}

func newTracker() *tracker { return &tracker{touched: make(chan struct{}, 1), ends: map[int32]int64{}} }

func (t *tracker) touch() {
	supervisor.Wake(t.touched)
}

// inherit keeps the failure of an earlier worker until each of some partitions has moved on, or has nothing to store.
func (t *tracker) inherit(saved progress, partitions int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inherited = saved.Failure
	t.stalledAt = map[int32]int64{}
	for partition := range partitions {
		t.stalledAt[partition] = saved.position(partition).Next
	}
}

// inheritedFailure returns "" once that has ended.
func (t *tracker) inheritedFailure() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.stalledAt, func(partition int32, stalled int64) bool {
		end, isKnown := t.ends[partition]
		return t.progress.position(partition).Next > stalled || (isKnown && end == stalled)
	})
	if len(t.stalledAt) == 0 {
		return ""
	}
	return t.inherited
}

// load sets the stored progress, without the failure of an earlier worker.
func (t *tracker) load(stored progress) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.progress = stored
	t.progress.Failure = ""
	t.progress.Failed = 0
	t.progress.Blocked = nil
	t.progress.Rebuilding = false
	t.progress.NeedsPerson = false
	t.loaded = true
}

// snapshot returns a copy of the progress.
func (t *tracker) snapshot() (p progress, loaded bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.progress.clone(), t.loaded
}

// rest returns lists that are not changed any more.
func (t *tracker) rest() ([]convert.Misfits, []protocol.RestPath) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.progress.Misfits, t.progress.RestPaths
}

// sourceColumns returns a list that is not changed any more.
func (t *tracker) sourceColumns() []convert.SourceColumn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.progress.SourceColumns
}

func (t *tracker) counts() (protocol.IngestionCounts, caveatCounts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.progress.IngestionCounts, t.progress.Caveats
}

func (t *tracker) position(partition int32) position {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.progress.position(partition)
}

func (t *tracker) update(change func(*progress)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.progress)
	t.touch()
}

// sawEnd notes where a partition ends, unless end is negative.
func (t *tracker) sawEnd(partition int32, end int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if end >= 0 {
		t.ends[partition] = end
	}
}

func (t *tracker) sawAcknowledged(ends []int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.acknowledged = ends
}

// lag includes the records behind open transactions.
func (t *tracker) lag() (lag int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for partition, end := range t.ends {
		if int(partition) < len(t.acknowledged) {
			end = max(end, t.acknowledged[partition])
		}
		lag += max(end-t.progress.position(partition).Next, 0)
	}
	return lag
}

// isCaughtUp reports whether the ends of the committed records were seen, and all were reached.
func (t *tracker) isCaughtUp() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for partition, end := range t.ends {
		if t.progress.position(partition).Next < end {
			return false
		}
	}
	return len(t.ends) > 0
}

func (t *tracker) keyEvidence() convert.KeyEvidence {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.progress.KeyEvidence
}
