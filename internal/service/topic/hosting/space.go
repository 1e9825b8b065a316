package hosting

import (
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/vfs"
)

// The sizes of the reserve and how it is watched, unless [Config] says otherwise.
const (
	defaultReserve = 256 << 20 // bytes,
	reserveShare   = 20        // and at most this fraction of the whole disk
	looksInReserve = 16        // the disk is checked after this fraction of the reserve is written,
	lookInterval   = 2 * time.Second
	lowLook        = time.Second // and this often while it is low
	roomToSpare    = 4           // it stays low until this fraction more than the reserve is free
)

// space reserves the last free bytes of the disk for the metadata log, checkpoints, committed offsets and deletions.
// While less than the reserve is free, producers are refused and no topics are created; nothing else changes.
//
// It needs no timer: appends check the disk from time to time, and only a disk that is low is polled.
type space struct {
	disk    vfs.SpaceReporter // nil if free space is unknown: nothing is reserved
	dir     string
	reserve int64
	now     func() time.Time
	log     *slog.Logger
	metrics observe.Node

	written atomic.Int64                 // since the last check
	looked  atomic.Int64                 // when that was, in ns since 1970
	free    atomic.Int64                 // bytes at that time
	low     atomic.Pointer[lowDiskError] // nil when there is room
	looking sync.Mutex
	task    *partition.Task
}

// lowDiskError says how much is free. Clients see it too, so it reveals nothing about the server.
type lowDiskError struct{ free, reserve, needed int64 }

func (e *lowDiskError) Error() string {
	if e.needed > 0 {
		return fmt.Sprintf("%d MiB are free on the server's disk, of which the last %d MiB are reserved, and these and other recent rows "+
			"need %d MiB: drop tables, delete topics, or add space", e.free>>20, e.reserve>>20, e.needed>>20+1)
	}
	return fmt.Sprintf("%d MiB are free on the server's disk, of which the last %d MiB are reserved for metadata and deletion: "+
		"delete topics or records, shorten retention, or add space", e.free>>20, e.reserve>>20)
}

// room returns why that many bytes of records may not be written, or nil. It checks the disk again when much was written
// or much time has passed since the last check.
func (s *space) room(bytes int) error {
	if s.disk == nil {
		return nil
	}
	if low := s.low.Load(); low != nil {
		return low
	}
	much := s.written.Add(int64(bytes)) >= s.reserve/looksInReserve
	if !much && s.now().UnixNano()-s.looked.Load() < int64(lookInterval) {
		return nil
	}
	s.look()
	if low := s.low.Load(); low != nil {
		return low
	}
	return nil
}

// roomAfter is room for a writer that will later need some more bytes for what it has written, as for an upload.
func (s *space) roomAfter(bytes, owed int64) error {
	if err := s.room(int(bytes)); err != nil || s.disk == nil {
		return err
	}
	needed := bytes + owed
	if s.free.Load()-s.written.Load()-needed >= s.reserve || s.hasFree(s.reserve+needed) {
		return nil
	}
	return &lowDiskError{free: s.free.Load(), reserve: s.reserve, needed: needed}
}

// hasFree checks the disk now. It reports true if the free space is unknown.
func (s *space) hasFree(bytes int64) bool {
	if s.disk == nil {
		return true
	}
	free, _, err := s.disk.Space(s.dir)
	if err != nil {
		return true
	}
	s.free.Store(free)
	return free >= bytes
}

// look checks the disk. Concurrent callers use the previous result.
func (s *space) look() {
	if s.disk == nil || !s.looking.TryLock() {
		return
	}
	defer s.looking.Unlock()
	s.written.Store(0)
	s.looked.Store(s.now().UnixNano())
	free, _, err := s.disk.Space(s.dir)
	if err != nil {
		return // writers will get the disk's error
	}
	s.free.Store(free)
	was := s.low.Load()
	switch {
	case free < s.reserve, was != nil && free < s.reserve+s.reserve/roomToSpare:
		low := &lowDiskError{free: free, reserve: s.reserve}
		s.low.Store(low)
		if was == nil {
			s.metrics.LowDisk.Set(1)
			s.metrics.LowDiskTimes.Inc()
			s.log.Error("producers are refused until there is space again", "dir", s.dir, "reason", low)
			s.task.Due(s.now().Add(lowLook))
		}
	case was != nil:
		s.low.Store(nil)
		s.metrics.LowDisk.Set(0)
		s.log.Info("there is space again: producers are served", "free_bytes", free, "reserve_bytes", s.reserve)
	}
}

// lookAgain polls a disk that is low.
func (s *space) lookAgain(now time.Time) time.Time {
	s.look()
	if s.low.Load() == nil {
		return time.Time{}
	}
	return now.Add(lowLook)
}

// warnings is for the readiness.
func (s *space) warnings() []string {
	if low := s.low.Load(); low != nil {
		return []string{"producers are refused: " + low.Error()}
	}
	return nil
}

// roomFor returns the check that a log makes before it appends. The server's own topics may use the reserve, which is
// kept for them.
func (s *Set) roomFor(topic string) func(bytes int) error {
	if topicview.InternalTopic(topic) {
		return nil
	}
	return s.space.room
}

// openSpace checks the disk for the first time.
func (s *Set) openSpace() {
	sp := &space{disk: s.disk, dir: s.dir, reserve: s.reserve, now: s.env.Now, log: s.env.Log, metrics: s.env.Metrics}
	sp.task = s.maintainer.NewTask(sp.lookAgain)
	sp.free.Store(math.MaxInt64) // until the disk has answered
	s.space = sp
	observe.Disk(s.env.Reg, func() observe.DiskState {
		d := s.Disk()
		return observe.DiskState{Free: d.Free, Total: d.Total, Reserve: d.Reserve}
	})
	sp.look()
}
