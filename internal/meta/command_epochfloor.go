package meta

import "math"

// RaiseLeaderEpochsTo raises the leader epochs of a topic's partitions that are below Epoch to it, because clients may know the
// lower ones from another cluster. From [LevelRelease040] on it also raises those of an object topic's buckets. Result: nothing;
// rejected as [TopicNotExist], or as [InvalidArgument] for 2^31-1.
type RaiseLeaderEpochsTo struct {
	ID    TopicID
	Epoch int32
}

// Type returns 71.
func (RaiseLeaderEpochsTo) Type() uint8 { return numRaiseLeaderEpochsTo }

func (c RaiseLeaderEpochsTo) encode(w *writer) {
	w.raw(c.ID[:])
	w.i32(c.Epoch)
}

func (c RaiseLeaderEpochsTo) apply(t *transition) Result {
	topic, r := t.topic(c.ID)
	if topic == nil {
		return r
	}
	if c.Epoch == math.MaxInt32 {
		return reject(InvalidArgument, "no leader epoch is left above %d", c.Epoch)
	}
	raised := *topic
	raised.leaderEpochs = make([]int32, len(topic.leaderEpochs))
	for i, epoch := range topic.leaderEpochs {
		raised.leaderEpochs[i] = max(epoch, c.Epoch)
	}
	t.putTopic(&raised)
	if table, ok := t.next.ObjectTopicTable(c.ID); ok && t.next.level >= LevelRelease040 {
		t.raiseBucketEpochs(table, func(int32) int64 { return int64(c.Epoch) })
	}
	return Result{}
}
