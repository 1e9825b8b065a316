package rebuild

import (
	"context"
	"sync"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// SourceEnds has, by source and partition of its topic, the offset after the newest record that some bucket has stored. Other buckets
// may lack earlier records. An ingestion's saved progress can be lower: by seconds, and after a crash for as long as it does not run.
type SourceEnds map[uint64]map[int32]int64

// add takes the positions of a bucket.
func (e SourceEnds) add(sources ...arrowbatch.Source) {
	for _, source := range sources {
		if e[source.ID] == nil {
			e[source.ID] = map[int32]int64{}
		}
		for _, r := range source.Ranges {
			e[source.ID][r.Partition] = max(e[source.ID][r.Partition], r.Last+1)
		}
	}
}

// ReadSourceEnds raises ends to what the buckets of a table have stored before the call. It needs no rights.
func (s *Service) ReadSourceEnds(ctx context.Context, table meta.TableID, ends SourceEnds) error {
	if err := s.o.CatchUp(ctx); err != nil { // which finds every partition of the table
		return err
	}
	var mu sync.Mutex
	return s.eachBucket(auth.WithoutSession(ctx), table, func(ctx context.Context, b bucket) error {
		stored, err := s.o.Tables.Buckets.SourcesAtLeader(ctx, b.id)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for _, text := range stored.Sources {
			source, err := arrowbatch.ParseSource(text)
			if err != nil {
				return err
			}
			ends.add(*source)
		}
		return nil
	})
}
