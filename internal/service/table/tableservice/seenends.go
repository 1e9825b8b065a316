package tableservice

import (
	"sync"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// maxSeenEnds bounds the memory of [seenEnds], which forgets all buckets when it has more.
const maxSeenEnds = 2 * maxMomentBuckets

// seenEnds has the ends that this node's queries have found, so that the next query needs only one round of calls if they have not grown.
// The zero value is empty.
type seenEnds struct {
	mu sync.Mutex
	// rounds counts the calls of hadBefore.
	rounds   uint64
	byBucket map[meta.BucketID]seenEnd
}

// seenEnd is an offset, and the first round that has found it.
type seenEnd struct {
	offset int64
	round  uint64
}

// roundStart tells what this node knew before a round.
type roundStart struct {
	rounds uint64
	view   *meta.State
}

// mark must come before a round's first call, and before the metadata catches up for its list of buckets.
func (s *seenEnds) mark(view *meta.State) roundStart {
	s.mu.Lock()
	defer s.mu.Unlock()
	return roundStart{rounds: s.rounds, view: view}
}

// hadBefore notes the ends that a round has found, and reports whether all buckets had them before it began. Then they are of one moment:
// each row below them was written before the round, and each row that was acknowledged before the round is below them.
//
// An end that another query has noted since the mark proves nothing. This round may have asked bucket A, a client may then have written
// to A and afterwards to B, and the other query may have found that end of B just before this round did.
func (s *seenEnds) hadBefore(began roundStart, ends []bucketEnd) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byBucket == nil || len(s.byBucket) > maxSeenEnds {
		s.byBucket = map[meta.BucketID]seenEnd{}
	}
	s.rounds++
	hadAll := true
	for _, end := range ends {
		if end.offset <= storedEnd(began.view, end.id) {
			continue
		}
		seen := s.byBucket[end.id]
		if seen.offset != end.offset {
			seen = seenEnd{offset: end.offset, round: s.rounds}
			s.byBucket[end.id] = seen
		}
		hadAll = hadAll && seen.round <= began.rounds
	}
	return hadAll
}

// storedEnd returns the end of a bucket as far as the metadata has it, or 0 if that has no such bucket.
func storedEnd(view *meta.State, id meta.BucketID) int64 {
	b, exists := view.Bucket(id)
	if !exists {
		return 0
	}
	stream, _ := view.Stream(b.Stream)
	return stream.End
}
