package tier

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// RecoverCheckpoints returns the commands that extend the checkpoints of a recovered state over the segments that were
// uploaded after it.
func RecoverCheckpoints(ctx context.Context, store objstore.Store, cluster string, s *meta.State) ([]meta.Command, error) {
	var commands []meta.Command
	for key, pair := range s.List(keyPrefix) {
		c, err := decodeCheckpoint(pair.Value)
		if err != nil {
			return nil, fmt.Errorf("metadata key %s: %w", key, err)
		}
		end, err := reachInStore(ctx, store, keyPrefix+cluster+"/"+strings.TrimPrefix(key, keyPrefix)+"/", c)
		if err != nil {
			return nil, err
		}
		if end > max(c.start, c.end) {
			c.end = end
			commands = append(commands, meta.PutKv{Key: key, Value: c.encode()})
		}
	}
	return commands, nil
}

// reachInStore returns the first offset, at or after a checkpoint's end, that no segment under a prefix holds.
func reachInStore(ctx context.Context, store objstore.Store, prefix string, c checkpoint) (int64, error) {
	end := max(c.start, c.end)
	var objects []segment
	for o, err := range objstore.Objects(ctx, store.List, prefix) {
		if err != nil {
			return end, err
		}
		if s, ok := parseSegment(o); ok {
			objects = append(objects, s)
		}
	}
	for _, s := range latestHistory(objects, c.start) {
		if s.base <= end {
			end = max(end, s.end)
		}
	}
	return end, nil
}

// Stored returns the offsets of a partition's records in the store, from start up to end. They are equal if there are none.
func Stored(s *meta.State, topic meta.TopicID, index int32) (start, end int64) {
	pair, ok := s.Get(fmt.Sprintf("%s%x/%d", keyPrefix, topic[:], index))
	if !ok {
		return 0, 0
	}
	c, _ := decodeCheckpoint(pair.Value) // maintenance reports a corrupt checkpoint
	return c.start, max(c.start, c.end)
}
