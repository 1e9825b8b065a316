package runner

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

// Pool runs a [Machine] for each partition of an internal topic that is led here. All methods are safe for concurrent
// use. The logs must work until [Pool.Close] returns.
type Pool struct {
	options    Options
	newMachine func(*Shard) Machine
	began      time.Time
	loading    chan struct{} // holds a token for each shard that is reading its partition

	mu struct {
		sync.Mutex
		shards map[int32]*Shard
		closed bool
	}
}

// NewPool returns a pool without shards. The topic must be compacted; Groups, CheckpointBytes and Compacted of the options
// are for [New] only.
func NewPool(o Options, newMachine func(*Shard) Machine) *Pool {
	p := &Pool{options: o.withDefaults(), newMachine: newMachine}
	p.began = p.options.Now()
	p.loading = make(chan struct{}, p.options.Loaders)
	p.mu.shards = map[int32]*Shard{}
	return p
}

// Submit hands a request to the shard of a key (see coordinator.PartitionFor), with the guarantees of [Runner.Submit].
func (p *Pool) Submit(key string, req Request) *Call {
	s, err := p.shardOf(key)
	if err != nil {
		return answered(req.Refuse(err))
	}
	return s.Submit(req)
}

// SubmitTo is [Pool.Submit] to the shard of a partition.
func (p *Pool) SubmitTo(partition int32, req Request) *Call {
	s, err := p.shard(partition)
	if err != nil {
		return answered(req.Refuse(err))
	}
	return s.Submit(req)
}

// Broadcast submits a request, which machines must not change, to every running shard.
func (p *Pool) Broadcast(req Request) []*Call {
	var calls []*Call
	for _, s := range p.running() {
		if !s.deposed() {
			calls = append(calls, s.Submit(req))
		}
	}
	return calls
}

// Reconcile makes the shards follow leadership: it stops those of partitions that are no longer led here, and starts
// those of led partitions that hold anything, so that their timers run without requests. It does not wait for loads.
func (p *Pool) Reconcile() {
	for _, s := range p.running() {
		if s.deposed() {
			_, _ = p.shard(s.partition) // unloads it
		}
	}
	for partition := range p.options.Partitions() {
		log, err := p.options.Open(partition)
		if err == nil && !log.Empty() {
			_, _ = p.shard(partition) // a request for the partition gets the error
		}
	}
}

func (p *Pool) shardOf(key string) (*Shard, error) {
	n := p.options.Partitions()
	if n <= 0 {
		return nil, coordinator.ErrNotAvailable
	}
	return p.shard(coordinator.PartitionFor(key, n))
}

// shard returns the shard of a partition, and starts it if there is none.
func (p *Pool) shard(partition int32) (*Shard, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		if p.mu.closed {
			return nil, coordinator.ErrNotAvailable
		}
		old := p.mu.shards[partition]
		if old == nil {
			break
		}
		if !old.deposed() && !old.finished() {
			return old, nil
		}
		p.mu.Unlock() // other shards keep serving meanwhile
		old.stop(coordinator.ErrNotCoordinator)
		old.giveUp()
		<-old.ended
		p.mu.Lock()
		if p.mu.shards[partition] == old {
			delete(p.mu.shards, partition)
		}
	}
	log, err := p.options.Open(partition)
	if err != nil {
		return nil, err
	}
	s := newShard(p, partition, log)
	p.mu.shards[partition] = s
	go s.run()
	return s, nil
}

func (p *Pool) running() []*Shard {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.mu.shards))
}

// Close ends all shards, as [Runner.Close] does. Appends to a [PartitionLog] are not waited for, because followers no
// longer fetch from a node that is stopping; their requests get coordinator.ErrNotCoordinator.
func (p *Pool) Close(ctx context.Context) error {
	p.mu.Lock()
	p.mu.closed = true
	p.mu.Unlock()
	shards := p.running()
	for _, s := range shards {
		s.stop(coordinator.ErrNotAvailable)
		if _, replicated := s.log.(PartitionLog); replicated {
			s.giveUp()
		}
	}
	for _, s := range shards {
		select {
		case <-s.ended:
		case <-ctx.Done():
			s.giveUp()
			<-s.ended
		}
	}
	return context.Cause(ctx)
}
