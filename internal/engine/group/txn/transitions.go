package txn

import "slices"

// The handlers below return nil when the request has to wait for markers. t is nil for an unknown transactional id.

func (s *Shard) init(t *transaction, r *Init) *Answer {
	recovers := r.Current != NoProducer
	switch {
	case r.TimeoutMs <= 0 || r.TimeoutMs > s.config.MaxTimeoutMs:
		return refusal(ErrInvalidTimeout)
	case t == nil:
	case t.Status.prepared():
		return nil
	case recovers && r.Current == t.recovered:
		return &Answer{Producer: t.Producer}
	case recovers && r.Current != t.Producer && !t.endedBy(r.Current):
		return refusal(ErrFenced)
	case t.Status == Ongoing:
		if err := s.prepare(t, PrepareAbort, true); err != nil {
			return refusal(err)
		}
		return nil
	}
	next := State{PreviousID: -1, NextID: -1, Status: Empty, TimeoutMs: r.TimeoutMs, StartedMs: -1}
	if t != nil && t.Producer.Epoch < lastEpoch {
		next.Producer, next.PreviousID = Producer{t.Producer.ID, t.Producer.Epoch + 1}, t.PreviousID
	} else {
		id, err := s.config.NewProducerID()
		if err != nil {
			return refusal(err)
		}
		next.Producer = Producer{ID: id}
		if t != nil {
			next.PreviousID = t.Producer.ID
		}
	}
	t = s.transaction(r.TransactionalID())
	s.store(t, next)
	t.recovered = r.Current
	return &Answer{Producer: next.Producer}
}

func (s *Shard) add(t *transaction, r *Add) *Answer {
	switch {
	case t == nil:
		return refusal(ErrProducerMapping)
	case t.Status.prepared():
		return nil
	}
	if err := t.check(r.Producer); err != nil {
		return refusal(err)
	}
	next := *t.State
	if next.Status != Ongoing {
		next.Status, next.StartedMs, next.Partitions = Ongoing, s.wall(), nil
	}
	missing := slices.DeleteFunc(slices.Clone(r.Partitions), next.contains)
	a := &Answer{}
	switch {
	case len(missing) == 0:
	case r.VerifyOnly:
		a.Missing = make(map[Partition]bool, len(missing))
		for _, p := range missing {
			a.Missing[p] = true
		}
	default:
		next.Partitions = sortedSet(append(missing, next.Partitions...))
		s.store(t, next)
	}
	return a
}

func sortedSet(partitions []Partition) []Partition {
	slices.SortFunc(partitions, comparePartitions)
	return slices.Compact(partitions)
}

func (s *Shard) end(t *transaction, r *End) *Answer {
	switch {
	case t == nil:
		return refusal(ErrProducerMapping)
	case t.Status.prepared():
		return nil
	}
	prepared, completed := PrepareAbort, CompleteAbort
	if r.Commit {
		prepared, completed = PrepareCommit, CompleteCommit
	}
	if r.BumpEpoch && t.endedBy(r.Producer) {
		switch t.Status {
		case completed: // a retry
			return &Answer{Producer: t.Producer}
		case CompleteAbort: // the timeout came before the commit
			return refusal(ErrFenced)
		}
		return refusal(ErrInvalidState)
	}
	if err := t.check(r.Producer); err != nil {
		return refusal(err)
	}
	switch {
	case t.Status == Ongoing:
	case r.BumpEpoch && !r.Commit: // the client cannot know whether a write arrived; the bump fences any that is late
	case !r.BumpEpoch && t.Status == completed: // a retry
		return &Answer{Producer: t.Producer}
	default:
		return refusal(ErrInvalidState)
	}
	if err := s.prepare(t, prepared, r.BumpEpoch); err != nil {
		return refusal(err)
	}
	return &Answer{Producer: t.successor()}
}

// prepare records the decision on a transaction. It changes nothing if it needs a new producer id and gets none.
func (s *Shard) prepare(t *transaction, status Status, bump bool) (err error) {
	next := *t.State
	if next.Status != Ongoing {
		next.StartedMs, next.Partitions = s.wall(), nil
	}
	next.Status, next.NextID = status, -1
	if bump && next.Producer.Epoch >= lastEpoch {
		if next.NextID, err = s.config.NewProducerID(); err != nil {
			return err
		}
	}
	// State imported from Kafka may be at the highest epoch already.
	next.EpochBumped = bump && next.Producer.Epoch <= lastEpoch
	if next.EpochBumped {
		next.Producer.Epoch++
	}
	s.store(t, next)
	s.decide(t)
	return nil
}

func (s *Shard) decide(t *transaction) {
	t.marking = true
	s.out.Decisions = append(s.out.Decisions, Decision{Record: Record{t.id, t.State}})
}

// complete ends a prepared transaction and resumes the requests that waited for it, so that the start of the next
// transaction shares an append with the end of this one.
func (s *Shard) complete(t *transaction) {
	if t == nil || !t.marking {
		return
	}
	next := *t.State
	next.Status, next.Partitions = CompleteAbort, nil
	if t.Status == PrepareCommit {
		next.Status = CompleteCommit
	}
	if t.NextID >= 0 {
		next.Producer, next.PreviousID, next.NextID = t.successor(), t.Producer.ID, -1
	}
	s.store(t, next)
	waiting := t.waiting
	t.marking, t.waiting = false, nil
	for _, w := range waiting {
		s.handle(w.ticket, w.request)
	}
}
