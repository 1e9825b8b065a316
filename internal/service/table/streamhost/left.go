package streamhost

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// cleanLogs is how often the holder of the metadata lease checks what is left of the logs of nodes that do not come back.
const cleanLogs = time.Hour

// leftLogs tracks what is left of the logs of nodes that do not come back.
type leftLogs struct {
	every time.Duration
	next  time.Time                          // not before
	done  map[streamcatalog.NodeID]int64     // nodes with nothing left, up to an epoch
	open  map[streamcatalog.NodeID]time.Time // when a node's log was last seen open
}

// keepCleaning calls cleanLeft until life ends. Its listings can take minutes, so takeovers do not wait for it.
func (s *Host) keepCleaning(life context.Context) {
	if !s.awaitStreams(life) {
		return
	}
	left := leftLogs{every: cmp.Or(max(s.clean, 0), cleanLogs), done: map[streamcatalog.NodeID]int64{}, open: map[streamcatalog.NodeID]time.Time{}}
	for {
		for node := range s.log.View().Nodes() {
			if node.WALEpoch >= 0 {
				left.open[streamcatalog.NodeID(node.ID)] = time.Now()
			}
		}
		s.cleanLeft(life, &left)
		if backoff.Sleep(life, cmp.Or(max(s.look, 0), lookForDead)) != nil {
			return
		}
	}
}

// cleanLeft removes, when it is time, what is left of the logs of dead nodes that were taken over or closed: fences that
// have grown old. The node that took over does so while it runs; afterwards the holder of the lease does.
func (s *Host) cleanLeft(life context.Context, left *leftLogs) {
	if !s.log.Leads() || time.Now().Before(left.next) || life.Err() != nil {
		return
	}
	view := s.log.View()
	if _, marked := view.Get(bucketKey); !marked {
		return // there has been no engine yet
	}
	if s.log.ConfirmLead(life) != nil {
		return
	}
	left.next = time.Now().Add(left.every)
	for node := range view.Nodes() {
		id := streamcatalog.NodeID(node.ID)
		if node.WALEpoch >= 0 || left.done[id] == node.Epoch || !s.member.Buried(node.ID) {
			continue
		}
		if time.Since(left.open[id]) < left.every { // a takeover removes the log itself, without scanning deleted objects
			continue
		}
		if again, err := s.cleanLog(life, id); err == nil && again.IsZero() {
			left.done[id] = node.Epoch
		}
	}
}

// cleanLog removes what is left of a dead node's log. It returns when more of it will be old enough, or the zero time for
// never.
func (s *Host) cleanLog(life context.Context, id streamcatalog.NodeID) (again time.Time, err error) {
	data, err := s.Bucket(life)
	stores := []objstore.Store{data} // it may have had the WAL earlier
	if wal := s.walStore(); wal != nil {
		stores = append(stores, guardedStore{Store: objstore.Limited(wal, s.calls, s.calls), host: s})
	}
	for _, store := range stores {
		if err != nil {
			break
		}
		var due time.Time
		due, err = stream.CleanLog(life, stream.CleanLogOptions{
			Catalog: meta.NewCatalog(s.log), WAL: store, Cluster: s.log.ClusterID(), Node: id,
			FenceRetention: s.config.WALFenceRetention,
		})
		if due.After(again) {
			again = due
		}
	}
	if tell := s.tell().Engine.WALDeleteFailed; err != nil && tell != nil && life.Err() == nil {
		tell(wal.FailedEvent{Err: fmt.Errorf("deleting what is left of write-ahead log %d: %w", id, err)})
	}
	return again, err
}
