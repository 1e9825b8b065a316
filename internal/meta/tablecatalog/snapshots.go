package tablecatalog

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Snapshots is the metadata log as the Store of package tablet.
type Snapshots struct{ Log *meta.Log }

// Get returns a value and its version, which is 0 for an absent key.
func (s Snapshots) Get(key string) ([]byte, uint64) {
	kv, _ := s.Log.View().Get(key)
	return kv.Value, kv.Version
}

// Keys returns the keys that start with a prefix.
func (s Snapshots) Keys(prefix string) (keys []string) {
	for key := range s.Log.View().List(prefix) {
		keys = append(keys, key)
	}
	return keys
}

// Swap sets a key that is at the expected version and returns the new version, or 0 if it is at another.
func (s Snapshots) Swap(ctx context.Context, key string, expected uint64, value []byte) (uint64, error) {
	result, err := s.Log.Do(ctx, meta.CasKv{Key: key, Expected: expected, Value: value})
	if err != nil || !result.Swapped {
		return 0, err
	}
	return result.Version, nil
}

// Delete removes a key, if it exists.
func (s Snapshots) Delete(ctx context.Context, key string) error {
	_, err := s.Log.Do(ctx, meta.DeleteKv{Key: key})
	return err
}
