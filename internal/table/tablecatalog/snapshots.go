package tablecatalog

import (
	"context"

	"github.com/tidemark-io/tidemark/meta"
)

// Snapshots is the metadata log as the Store of package tablet, which documents the methods.
type Snapshots struct{ Log *meta.Log }

func (s Snapshots) Get(key string) ([]byte, uint64) {
	kv, _ := s.Log.View().Get(key)
	return kv.Value, kv.Version
}

func (s Snapshots) Keys(prefix string) (keys []string) {
	for key := range s.Log.View().List(prefix) {
		keys = append(keys, key)
	}
	return keys
}

func (s Snapshots) Swap(ctx context.Context, key string, expected uint64, value []byte) (uint64, error) {
	result, err := s.Log.Do(ctx, meta.CasKv{Key: key, Expected: expected, Value: value})
	if err != nil || !result.Swapped {
		return 0, err
	}
	return result.Version, nil
}

func (s Snapshots) Delete(ctx context.Context, key string) error {
	_, err := s.Log.Do(ctx, meta.DeleteKv{Key: key})
	return err
}
