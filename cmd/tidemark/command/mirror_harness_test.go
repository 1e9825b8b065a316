package command

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
)

// mirrorSide is the source or the target of a mirror.
type mirrorSide struct {
	*nodetest.Machine
	t *testing.T
}

// newMirrorSide starts a machine, or a new one for nil.
func newMirrorSide(t *testing.T, m *nodetest.Machine) mirrorSide {
	if m == nil {
		m = nodetest.New(t)
	}
	m.Config.Groups = grouphost.GroupConfig{OffsetsPartitions: 1, InitialRebalanceDelay: -1}
	m.Config.Transactions.Partitions = 1
	m.Start()
	return mirrorSide{m, t}
}

// newMirrorPair returns a source and a target, which differ in their cluster ids.
func newMirrorPair(t *testing.T) (source, target mirrorSide) {
	return newMirrorSource(t), newMirrorSide(t, nil)
}

func newMirrorSource(t *testing.T) mirrorSide {
	m := nodetest.New(t)
	m.Meta = metatest.NewMemory("source")
	return newMirrorSide(t, m)
}

func (s mirrorSide) try(args ...string) output {
	return tidemark(s.t, "", append(args, "--server", s.Addr())...)
}

func (s mirrorSide) run(args ...string) output {
	s.t.Helper()
	got := s.try(args...)
	require.Equal(s.t, ExitOK, got.Code, "%v: %s", args, got.Err)
	return got
}

func (s mirrorSide) fails(want string, args ...string) {
	s.t.Helper()
	got := s.try(args...)
	require.NotEqual(s.t, ExitOK, got.Code, args)
	require.Contains(s.t, got.Err, want)
}

func (s mirrorSide) client(opts ...kgo.Opt) *kgo.Client {
	return connectTo(s.t, s.Addr(), append(opts, manual(), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }))...)
}

func (s mirrorSide) admin() *kadm.Client { return kadm.NewClient(s.client()) }

func (s mirrorSide) eventually(check func(c *assert.CollectT)) {
	s.t.Helper()
	require.EventuallyWithT(s.t, check, time.Minute, 20*time.Millisecond)
}

// await polls the description of the mirror "m".
func (s mirrorSide) await(check func(c *assert.CollectT, m mirrorapi.Mirror)) {
	s.t.Helper()
	s.eventually(func(c *assert.CollectT) {
		got := s.try("mirror", "describe", "m", "-o", "json")
		var m mirrorapi.Mirror
		require.NoError(c, json.Unmarshal([]byte(got.Out), &m), got.Err)
		check(c, m)
	})
}

// awaitEnd waits until the first partition of the first topic is in a state and ends at an offset.
func (s mirrorSide) awaitEnd(state string, end int64) (found mirrorapi.Partition) {
	s.t.Helper()
	s.await(func(c *assert.CollectT, m mirrorapi.Mirror) {
		require.NotEmpty(c, m.Mirrored, m.Problems)
		found = m.Mirrored[0].Partitions[0]
		require.Equal(c, state, found.State, found.Reason)
		require.Equal(c, end, found.End)
	})
	return found
}

// batches returns the log of partition 0 from an offset on, without leader epochs.
func (s mirrorSide) batches(topic string, from int64) (all []batch.Batch) {
	s.t.Helper()
	client := s.client()
	topics, err := kadm.NewClient(client).ListTopics(within(s.t), topic)
	require.NoError(s.t, err)
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = from, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	for {
		resp, err := req.RequestWith(within(s.t), client.Broker(int(topics[topic].Partitions[0].Leader)))
		require.NoError(s.t, err)
		answer := resp.Topics[0].Partitions[0]
		require.NoError(s.t, kerr.ErrorForCode(answer.ErrorCode))
		if len(answer.RecordBatches) == 0 {
			return all
		}
		for b, rest, err := batch.Next(answer.RecordBatches); err == nil; b, rest, err = batch.Next(rest) {
			b.SetLeaderEpoch(0)
			all = append(all, b)
			req.Topics[0].Partitions[0].FetchOffset = b.NextOffset()
		}
	}
}

// readUntil returns OFFSET=VALUE of the committed records of partition 0, up to the one with the value last.
func (s mirrorSide) readUntil(topic string, from kgo.Offset, last string) (read []string) {
	s.t.Helper()
	client := s.client(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: from}}))
	defer client.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	for {
		fetches := client.PollFetches(ctx)
		require.NoError(s.t, fetches.Err(), read)
		for r := range fetches.RecordsAll() {
			read = append(read, fmt.Sprintf("%d=%s", r.Offset, r.Value))
			if string(r.Value) == last {
				return read
			}
		}
	}
}

func (s mirrorSide) commit(group, topic string, offset int64) {
	s.t.Helper()
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: topic, At: offset, LeaderEpoch: -1})
	require.NoError(s.t, s.admin().CommitAllOffsets(within(s.t), group, offsets))
}

func (s mirrorSide) committed(group, topic string) kadm.Offset {
	s.t.Helper()
	offsets, err := s.admin().FetchOffsets(within(s.t), group)
	require.NoError(s.t, err)
	found, _ := offsets.Lookup(topic, 0)
	return found.Offset
}

// transact writes values to partition 0 in a transaction and ends it.
func transact(t *testing.T, client *kgo.Client, topic string, end kgo.TransactionEndTry, values ...string) {
	t.Helper()
	require.NoError(t, client.BeginTransaction())
	write(t, client, topic, 0, values...)
	require.NoError(t, client.EndTransaction(within(t), end))
}
