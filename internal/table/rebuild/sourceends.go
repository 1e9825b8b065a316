package rebuild

import (
	"maps"
	"sync"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// SourceEnds tells how far into a topic the batches of tables reach. An ingestion's saved progress does not: it lags by seconds, and
// after a crash for as long as the ingestion does not run. The zero value is empty. It is safe for concurrent use.
type SourceEnds struct {
	mu   sync.Mutex
	ends map[uint64]map[int32]int64
}

// Of returns for each partition the offset after the newest record that a batch of a source names. Other buckets may lack earlier
// records. The caller owns the map.
func (s *SourceEnds) Of(source uint64) map[int32]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.ends[source])
}

// AddBatch takes a batch of [Service.EachBatch].
func (s *SourceEnds) AddBatch(batch protocol.Batch) {
	for _, r := range batch.SourceRanges {
		s.add(batch.Source, r.Partition, r.Last)
	}
}

// addPositions takes those that buckets keep of their sources.
func (s *SourceEnds) addPositions(sources []arrowbatch.Source) {
	for _, source := range sources {
		for _, r := range source.Ranges {
			if r.Partition >= 0 { // the others are no positions
				s.add(source.ID, r.Partition, r.Last)
			}
		}
	}
}

func (s *SourceEnds) add(source uint64, partition int32, last int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ends == nil {
		s.ends = map[uint64]map[int32]int64{}
	}
	if s.ends[source] == nil {
		s.ends[source] = map[int32]int64{}
	}
	s.ends[source][partition] = max(s.ends[source][partition], last+1)
}
