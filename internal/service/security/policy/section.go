package policy

import (
	"fmt"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// section is the decoded form V of the records R under one key prefix.
type section[R record, V any] struct {
	value atomic.Pointer[V]

	decoded map[uint64]R // by the version of the key, which is unique in the log
	newest  uint64
}

func (s *section[R, V]) get() V { return *s.value.Load() }

// refresh rebuilds the value if a key has changed: a put raises the newest version, a deletion alone lowers the count.
func (s *section[R, V]) refresh(view *meta.State, prefix string, build func([]R) V) error {
	count, newest := 0, uint64(0)
	for _, kv := range view.List(prefix) {
		count, newest = count+1, max(newest, kv.Version)
	}
	if s.decoded != nil && count == len(s.decoded) && newest == s.newest {
		return nil
	}
	records, decoded := make([]R, 0, count), make(map[uint64]R, count)
	for key, kv := range view.List(prefix) {
		r, known := s.decoded[kv.Version]
		if !known {
			var err error
			if r, err = decode[R](kv.Value); err != nil {
				return fmt.Errorf("metadata key %s: %w", key, err)
			}
		}
		records, decoded[kv.Version] = append(records, r), r
	}
	s.value.Store(new(build(records)))
	s.decoded, s.newest = decoded, newest
	return nil
}
