package relay

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/topic/objecttopic"
)

// Answer implements [broker.Relay]. A request that does not parse gets an empty answer.
func (r *Relay) Answer(ctx context.Context, request []byte) []byte {
	known, reads, err := decodeRequest(request)
	switch {
	case err != nil:
		return nil
	case len(reads) > 0:
		return encodeLocations(r.locateAll(reads))
	}
	return encodeChanges(r.awaitChanges(ctx, known))
}

// lead returns the log of a partition that this node leads in the term, or nil.
func (r *Relay) lead(t term) *partition.Log {
	log, err := r.o.Leader.Find(t.id.Topic, t.id.Index)
	if err != nil || log.CheckLeaderEpoch(t.epoch) != nil {
		return nil
	}
	return log
}

func (r *Relay) locateAll(reads []read) []*objecttopic.Located {
	all := make([]*objecttopic.Located, len(reads))
	for i, w := range reads {
		if r.lead(w.term) == nil {
			continue
		}
		if found, err := r.o.Leader.Locate(w.id.Topic, w.id.Index, w.from, w.to, w.isolation, w.maxBytes); err == nil {
			all[i] = &found
		}
	}
	return all
}

// awaitChanges returns the positions that differ from the known ones. It waits for the first for at most watchWait.
func (r *Relay) awaitChanges(ctx context.Context, known []watched) (changes []change) {
	ctx, cancel := context.WithTimeout(ctx, watchWait)
	defer cancel()
	waker := partition.NewWaker()
	logs := make([]*partition.Log, len(known))
	for i, w := range known {
		logs[i] = r.lead(w.term)
		if logs[i] != nil {
			logs[i].Watch(waker)
			defer logs[i].Unwatch(waker)
		}
	}
	for {
		for i, log := range logs {
			if now := positionOf(log); now != known[i].position {
				changes = append(changes, change{place: i, position: now})
			}
		}
		if len(changes) > 0 {
			return changes
		}
		select {
		case <-waker.C():
		case <-ctx.Done():
			return nil
		}
	}
}

func positionOf(log *partition.Log) position {
	if log == nil {
		return gone
	}
	bounds, err := log.Read(context.Background(), log.Offsets().HighWatermark, partition.ReadUncommitted, 0, false)
	if err != nil {
		return gone
	}
	o := bounds.Offsets
	return position{start: o.LogStart, stable: o.LastStable, highWatermark: o.HighWatermark, due: o.HighWatermark - bounds.NotDue}
}
