package kclient

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// membership is the state of a [Reader] in a consumer group.
type membership struct {
	last map[int32]*kgo.Record // read and not yet committed

	mu       sync.Mutex
	assigned map[int32]int64 // the offset at which each partition was taken over
	stable   bool            // no rebalance is in progress
}

// Join makes the reader a member of a consumer group, on a client of its own with the given options. It then reads the partitions
// that it is assigned, from the group's offsets where there are some, and commits what it has flushed. The caller calls leave.
func (r *Reader) Join(ctx context.Context, f *Flags, group string, opts ...kgo.Opt) (leave func(), err error) {
	m := &membership{last: map[int32]*kgo.Record{}, assigned: map[int32]int64{}}
	from := r.next
	revoked := func(_ context.Context, _ *kgo.Client, lost map[string][]int32) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.stable = false
		for _, p := range lost[r.topic] {
			delete(m.assigned, p)
		}
	}
	kc, err := f.Connect(ctx, append([]kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(r.topic), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.Balancers(kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.CooperativeStickyBalancer()),
		kgo.OnPartitionsRevoked(revoked), kgo.OnPartitionsLost(revoked),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.stable = true
			for _, p := range added[r.topic] {
				m.assigned[p] = max(m.assigned[p], 0)
			}
		}),
		kgo.AdjustFetchOffsetsFn(func(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			for p, o := range offsets[r.topic] {
				if o.EpochOffset().Offset < 0 { // nothing is committed
					offsets[r.topic][p] = kgo.NewOffset().At(min(from[p], r.readable[p].End))
				}
				if at := offsets[r.topic][p].EpochOffset().Offset; at <= r.readable[p].End {
					m.assigned[p] = at
				}
			}
			return offsets, nil
		}),
	}, opts...)...)
	if err != nil {
		return nil, err
	}
	r.kc, r.group, r.next = kc, m, map[int32]int64{}
	for p, e := range r.readable {
		r.next[p] = e.Start
	}
	if r.ends != nil {
		r.ends = ends(r.next, r.until, r.readable)
	}
	return kc.CloseAllowingRebalance, nil
}

// commit commits what was read in a group, even if ctx has ended, and stops waiting for the partitions of other members.
func (r *Reader) commit(ctx context.Context) error {
	m := r.group
	if m == nil {
		return nil
	}
	defer r.kc.AllowRebalance()
	if len(m.last) > 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), RequestTimeout)
		defer cancel()
		if err := r.kc.CommitRecords(ctx, slices.Collect(maps.Values(m.last))...); err != nil {
			return fmt.Errorf("committing offsets: %w", err)
		}
		clear(m.last)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	waiting := !m.stable
	for p := range r.ends {
		if at, mine := m.assigned[p]; mine {
			r.next[p], waiting = max(r.next[p], at), true
		}
	}
	if !waiting {
		clear(r.ends)
	}
	return nil
}
