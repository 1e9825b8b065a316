package mirrorfetch

import (
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

const (
	// rateWindow is over how long the shrinking of the lag is measured.
	rateWindow = 10 * time.Second
	// maxSilence is how long a partition may wait for the source before it is failing. A fetch times out much later.
	maxSilence = 10 * time.Second
)

// status is what the source last said of a partition. It outlives changes of the route, and is safe for concurrent use.
type status struct {
	keys keyCheck

	mu        sync.Mutex
	sourceEnd int64
	seen      time.Time
	// waitingSince is when the first fetch was sent that has got no answer, or zero.
	waitingSince time.Time
	// verified says that the log was found to continue in the source, and that nothing has failed since.
	verified bool
	// confirmedAt is when the last fetch was sent whose answer continued the log.
	confirmedAt  time.Time
	older, newer sample // at least half a rateWindow apart, once there are two
}

type sample struct {
	at  time.Time
	lag int64
}

func (s *status) fetched(sourceEnd, end int64, verified bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sourceEnd = sourceEnd
	s.seen = time.Now()
	s.verified = verified
	now := sample{at: s.seen, lag: max(sourceEnd-end, 0)}
	if s.older.at.IsZero() {
		s.older = now
		s.newer = now
	} else if now.at.Sub(s.newer.at) > rateWindow/2 {
		s.older = s.newer
		s.newer = now
	}
}

func (s *status) confirmed(sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmedAt = sent
}

// isCaughtUp reports whether a log that ends at an offset has what the source had at the last fetch.
func (s *status) isCaughtUp(end int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.verified && end >= s.sourceEnd
}

func (s *status) asked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waitingSince.IsZero() {
		s.waitingSince = time.Now()
	}
}

func (s *status) answered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waitingSince = time.Time{}
}

func (s *status) failed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.verified = false
}

// report adds what is known of the source to p.
func (s *status) report(p *mirrorapi.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.verified {
		p.State = mirrorapi.Mirroring
		p.ConfirmedAgoMs = time.Since(s.confirmedAt).Milliseconds() + 1
	}
	if !s.waitingSince.IsZero() && time.Since(s.waitingSince) >= maxSilence {
		p.State = mirrorapi.Failing
		p.Reason = "the source does not answer"
	}
	if s.seen.IsZero() {
		return
	}
	p.SourceEnd = s.sourceEnd
	p.SeenMs = s.seen.UnixMilli()
	p.Lag = max(s.sourceEnd-p.End, 0)
	elapsed := time.Since(s.older.at)
	if elapsed > time.Second && p.Lag > 0 {
		p.CatchUpRate = float64(s.older.lag-p.Lag) / elapsed.Seconds()
	}
}

// known reports whether the source has ever answered for the partition.
func (s *status) known() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.seen.IsZero()
}

// HoldReason tells an operator why a log keeps records that the source has deleted.
func HoldReason(isDeletionSuspended bool) string {
	if isDeletionSuspended {
		return topicview.SuspensionNotice
	}
	return "an ingestion may have yet to read them, or the leader's clock may be in doubt"
}
