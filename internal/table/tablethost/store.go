package tablethost

import (
	"context"

	"github.com/tidemark-io/tidemark/meta"
)

// store is the metadata log as a tablet.Store.
type store struct{ log *meta.Log }

func (s store) Get(key string) ([]byte, uint64) {
	kv, _ := s.log.View().Get(key)
	return kv.Value, kv.Version
}

func (s store) Keys(prefix string) (keys []string) {
	for key := range s.log.View().List(prefix) {
		keys = append(keys, key)
	}
	return keys
}

func (s store) Swap(ctx context.Context, key string, expected uint64, value []byte) (uint64, error) {
	result, err := s.log.Do(ctx, meta.CasKv{Key: key, Expected: expected, Value: value})
	if err != nil || !result.Swapped {
		return 0, err
	}
	return result.Version, nil
}

func (s store) Delete(ctx context.Context, key string) error {
	_, err := s.log.Do(ctx, meta.DeleteKv{Key: key})
	return err
}
