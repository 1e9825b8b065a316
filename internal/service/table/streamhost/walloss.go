package streamhost

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Loss says that a bucket was open when a WAL store was lost, so that its log may have gone back.
type Loss struct {
	// Change is copied from the lost store's [WALRecord].
	Change uint64 `json:"change"`
	// End is the offset at which the log went on.
	End int64 `json:"end"`
	// AtMs is when the loss was recorded, since 1970. No node was running then.
	AtMs int64 `json:"at_ms"`
}

// lossKey lies below the writer snapshot's key, so it is deleted with its bucket.
func lossKey(id meta.BucketID) string { return id.WriterSnapshotKey() + "/lost" }

// LossOf returns a bucket's latest loss, or the zero value.
func LossOf(view *meta.State, id meta.BucketID) (loss Loss) {
	if pair, exists := view.Get(lossKey(id)); exists {
		_ = json.Unmarshal(pair.Value, &loss) // only recordLosses writes it
	}
	return loss
}

// TopicLosses returns [Loss.End] of the object topics that have a loss, by topic id and partition, and the latest [Loss.AtMs].
func TopicLosses(view *meta.State) (ends map[[16]byte]map[int32]int64, atMs int64) {
	if _, exists := view.Get(meta.WALStoreKey); !exists {
		return nil, 0
	}
	ends = map[[16]byte]map[int32]int64{}
	for topic := range view.Topics() {
		table, exists := view.Table(meta.TopicTableName(topic.ID))
		if !exists {
			continue
		}
		for index := range topic.Partitions() {
			loss := LossOf(view, meta.BucketID{Table: table.ID, Partition: meta.NoPartition, Bucket: index})
			if loss.Change == 0 {
				continue
			}
			if ends[topic.ID] == nil {
				ends[topic.ID] = map[int32]int64{}
			}
			ends[topic.ID][index] = loss.End
			atMs = max(atMs, loss.AtMs)
		}
	}
	return ends, atMs
}

// recordLosses comes before the WALs are closed, which also closes the buckets.
func (s *Host) recordLosses(ctx context.Context, lost WALRecord) error {
	view := s.log.View()
	var commands []meta.Command
	for stored := range view.Streams() {
		id, isBucket := view.BucketOf(stored.ID)
		if _, exists := view.Bucket(id); isBucket && exists && stored.Opened {
			value, _ := json.Marshal(Loss{Change: lost.Change, End: stored.End, AtMs: time.Now().UnixMilli()}) // plain data
			commands = append(commands, meta.PutKv{Key: lossKey(id), Value: value})
		}
	}
	for some := range slices.Chunk(commands, meta.MaxCommands) {
		results, err := s.log.Propose(ctx, some...)
		if err != nil {
			return err
		}
		for _, result := range results {
			if err := result.Err(); err != nil {
				return err
			}
		}
	}
	return nil
}
