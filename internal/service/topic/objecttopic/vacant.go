package objecttopic

import (
	"context"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// vacant is the empty log that stands for a bucket of a dropped table partition.
type vacant struct {
	partition.ReadOnly
	epoch int32
}

func (vacant) Append(context.Context, batch.Batch, partition.AppendOptions) (*partition.Append, error) {
	return nil, errNoAppends
}

func (vacant) Read(context.Context, int64, int64, partition.Isolation, int) (partition.Records, []partition.AbortedTxn, error) {
	return partition.Records{}, nil, nil
}

func (v vacant) ListOffset(_ context.Context, ts int64) (partition.ListedOffset, error) {
	if ts == partition.Earliest || ts == partition.EarliestLocal {
		return partition.ListedOffset{Timestamp: -1, LeaderEpoch: v.epoch}, nil
	}
	return noOffset, nil
}

func (v vacant) Offsets() partition.Offsets                 { return partition.Offsets{LeaderEpoch: v.epoch} }
func (vacant) EndOffsetForEpoch(epoch int32) (int32, int64) { return epoch, 0 }
func (vacant) Trim(int64) (int64, error)                    { return -1, errReadOnly }
func (vacant) Producers() []partition.Producer              { return nil }
func (vacant) Size() int64                                  { return 0 }
func (vacant) Failed() error                                { return nil }
func (vacant) SetConfig(topicconfig.Config)                 {}
func (vacant) Close() error                                 { return nil }
