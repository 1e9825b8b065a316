package produce

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
)

const (
	smallRequestBytes = 16 << 10
	sharedBatchBytes  = 512 << 10
	// sharedInFlight is how many shared batches of a topic are appended at once. Small requests that arrive meanwhile form the next.
	sharedInFlight = 4
)

// queue is the small requests for one topic. Its fields are guarded by Producer.mu.
type queue struct {
	turns chan struct{}
	open  *sharedBatch
	users int
}

// sharedBatch is appended by the caller who began it. Its result may be read once done is closed.
type sharedBatch struct {
	records  []Record
	size     int
	requests int

	done      chan struct{}
	partition int32
	first     int64
	err       error
}

// appendShared puts the records into one batch with those of concurrent requests.
func (p *Producer) appendShared(ctx context.Context, r Request, size int) ([]Span, error) {
	q, b, at := p.join(r, size)
	if at == 0 {
		p.flush(q, b, r)
	}
	<-b.done // even if ctx ends, since the batch refers to the records
	p.leave(q, r)
	if errors.Is(b.err, kerr.InvalidRecord) && b.requests > 1 {
		return p.appendAlone(ctx, r) // the refused record may be another request's
	}
	if b.err != nil {
		return nil, b.err
	}
	first := b.first + int64(at)
	return []Span{{Partition: b.partition, First: first, End: first + int64(len(r.Records))}}, nil
}

// join returns the position of the request's records in their batch.
func (p *Producer) join(r Request, size int) (_ *queue, _ *sharedBatch, at int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.queues[r.Topic.ID]
	if q == nil {
		q = &queue{turns: make(chan struct{}, sharedInFlight)}
		p.queues[r.Topic.ID] = q
	}
	q.users++
	if q.open == nil || q.open.size+size > min(MaxSize(r.Topic), sharedBatchBytes) {
		q.open = &sharedBatch{done: make(chan struct{})}
	}
	b := q.open
	at = len(b.records)
	b.records = append(b.records, r.Records...)
	b.size += size
	b.requests++
	return q, b, at
}

func (p *Producer) leave(q *queue, r Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q.users--
	if q.users == 0 {
		delete(p.queues, r.Topic.ID)
	}
}

// flush waits for its turn and appends a batch. It goes on if its caller leaves, since others wait too.
func (p *Producer) flush(q *queue, b *sharedBatch, r Request) {
	defer close(b.done)
	ctx, cancel := context.WithTimeout(p.o.Life, batchTimeout)
	defer cancel()
	select {
	case q.turns <- struct{}{}:
		defer func() { <-q.turns }()
	case <-ctx.Done():
		b.err = kerr.RequestTimedOut
	}
	p.mu.Lock()
	if q.open == b {
		q.open = nil
	}
	p.mu.Unlock()
	if b.err != nil {
		return
	}
	b.partition = p.partitionOf(r)
	b.first, b.err = p.send(ctx, pendingBatch{topic: r.Topic.ID, partition: b.partition, records: b.records, size: b.size})
}
