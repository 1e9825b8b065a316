package holds

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

const (
	// marginPercent of the disk, above its reserve, is left to the other writers and to the jobs that catch up.
	marginPercent = 15
	// The disk is checked after this fraction of it is written, and otherwise by the first write after lookInterval.
	looksInDisk  = 256
	lookInterval = time.Second
)

// Guard refuses the writers of the sources that jobs hold, once the disk is within its margin and has less space than the jobs have yet
// to read. It refuses the largest backlogs until the rest would fit, so a job that keeps up is not affected by one that has stopped.
//
// It needs no timer, since writers ask it again and again. It is safe for concurrent use.
type Guard struct {
	disk     func() backend.DiskSpace
	backlogs func() map[source]*backlog
	log      *slog.Logger

	looking   sync.Mutex
	untilLook atomic.Int64 // bytes
	last      atomic.Pointer[verdict]
}

// verdict is the result of one check of the disk.
type verdict struct {
	at      time.Time
	refused map[source]*backlog
	// stopsCopies is set within half of the margin. Leaders refuse first, so with equal disks the replicas stay in sync.
	stopsCopies bool
}

// NewGuard returns a guard. disk returns zeros if the free space is unknown, and nothing is then refused.
func NewGuard(holds *Holds, logs Logs, disk func() backend.DiskSpace, log *slog.Logger) *Guard {
	g := &Guard{disk: disk, backlogs: func() map[source]*backlog { return holds.backlogs(logs) }, log: ratelog.New(log)}
	g.last.Store(&verdict{})
	return g
}

// AdmitRecords returns why that many bytes may not be appended to a topic, or nil. isCopy says that a follower asks. The error is meant
// for clients, and names no job.
func (g *Guard) AdmitRecords(topic [16]byte, bytes int, isCopy bool) error {
	v := g.current(bytes)
	if isCopy && !v.stopsCopies {
		return nil
	}
	return v.refusal(source{topic: topic})
}

// AdmitRows is [Guard.AdmitRecords] for a table.
func (g *Guard) AdmitRows(table meta.TableID, bytes int) error {
	return g.current(bytes).refusal(source{table: table})
}

func (v *verdict) refusal(s source) error {
	b := v.refused[s]
	if b == nil {
		return nil
	}
	return fmt.Errorf("the server's disk is filling up with %d MiB of this %s that an ingestion or a view has yet to read: "+
		"find that job with 'tidemark jobs', and let it catch up or delete it", b.diskBytes>>20, b.kind)
}

// current checks the disk if that is due. Concurrent callers use the previous result.
func (g *Guard) current(writtenBytes int) *verdict {
	last := g.last.Load()
	isDue := g.untilLook.Add(-int64(writtenBytes)) < 0 || time.Since(last.at) >= lookInterval
	if !isDue || !g.looking.TryLock() {
		return last
	}
	defer g.looking.Unlock()
	disk := g.disk()
	g.untilLook.Store(max(disk.Total/looksInDisk, 64<<10))
	next := &verdict{at: time.Now()}
	room, margin := disk.Free-disk.Reserve, disk.Total/100*marginPercent
	if disk.Total > 0 && room < margin {
		next.refused = largestBeyond(g.backlogs(), max(room, 0))
		next.stopsCopies = room < margin/2
	}
	for s, b := range next.refused {
		if last.refused[s] == nil {
			g.log.Error("writes are refused until a job has caught up", "reason", b.describe())
		}
	}
	g.last.Store(next)
	return next
}

// largestBeyond returns the largest backlogs, as many as must go for the others to fit into some bytes.
func largestBeyond(all map[source]*backlog, bytes int64) map[source]*backlog {
	smallestFirst := slices.SortedFunc(maps.Values(all), func(a, b *backlog) int {
		return cmp.Or(cmp.Compare(a.diskBytes, b.diskBytes), cmp.Compare(a.name, b.name))
	})
	beyond := map[source]*backlog{}
	for _, b := range smallestFirst {
		bytes -= b.diskBytes
		if bytes < 0 {
			beyond[b.source] = b
		}
	}
	return beyond
}

// slowest returns the job that is furthest behind.
func (b *backlog) slowest() job {
	return slices.MaxFunc(slices.Collect(maps.Keys(b.jobBytes)), func(x, y job) int {
		return cmp.Or(cmp.Compare(b.jobBytes[x], b.jobBytes[y]), cmp.Compare(y.name, x.name))
	})
}

func (b *backlog) describe() string {
	j := b.slowest()
	return fmt.Sprintf("%s %q has yet to read %d MiB of %s %q, and the disk is filling up", j.kind, j.name, b.jobBytes[j]>>20, b.kind, b.name)
}

// Warnings is for the readiness.
func (g *Guard) Warnings() (warnings []string) {
	for _, b := range g.current(0).refused {
		warnings = append(warnings, "writes are refused: "+b.describe())
	}
	slices.Sort(warnings)
	return warnings
}

// States is for the metrics.
func (g *Guard) States() []observe.HoldState {
	refused := g.current(0).refused
	states := map[job]observe.HoldState{}
	for s, b := range g.backlogs() {
		for j, bytes := range b.jobBytes {
			state := states[j]
			state.Kind, state.Name = j.kind, j.name
			state.Bytes += bytes
			state.StopsWrites = state.StopsWrites || (refused[s] != nil && j == b.slowest())
			states[j] = state
		}
	}
	return slices.Collect(maps.Values(states))
}
