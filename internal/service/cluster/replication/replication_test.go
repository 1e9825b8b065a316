package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/cluster/peer"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting/hostingtest"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

const maxLag = 10 * time.Second

var orders = meta.TopicID{1, 1}

// rig is node 1 of a cluster in which the test plays node 2.
type rig struct {
	*testing.T
	*hostingtest.Node
	dialed      chan net.Conn
	conn        net.Conn
	correlation []byte
}

func run(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, Node: hostingtest.Start(t, 1, 2), dialed: make(chan net.Conn, 100)}
		peers := peer.New(1, r.Meta.View, func(context.Context, int32, string) (net.Conn, error) {
			client, server := net.Pipe()
			r.dialed <- server
			return client, nil
		})
		options := Options{
			Env: r.Env, Meta: r.Meta, Catalog: r.Catalog, Partitions: r.Set, Peers: peers, BrokerEpoch: r.epochOf(1), MaxLag: maxLag,
			Metrics: observe.NewCluster(r.Env.Reg, nil),
		}
		r.Env.Go(func() { Run(options) })
		test(r)
	})
}

func (r *rig) epochOf(node int32) uint64 {
	b, _ := r.Meta.View().Broker(node)
	return b.Epoch
}

func (r *rig) log() *partition.Log {
	l, err := r.Set.Replica(orders, 0)
	require.NoError(r, err)
	return l
}

// followTwoPartitions discards the connections that the follower made while it knew of only one.
func (r *rig) followTwoPartitions() {
	r.Place(orders, 2, []int32{2, 1}, []int32{2, 1}, nil)
	<-time.After(4 * batchDelay)
	synctest.Wait()
	for len(r.dialed) > 1 {
		<-r.dialed
	}
}

// next returns the follower's next request.
func (r *rig) next() *kmsg.FetchRequest {
	if r.conn == nil {
		select {
		case r.conn = <-r.dialed:
		case <-time.After(time.Hour):
			r.Fatal("the follower does not connect")
		}
	}
	var size uint32
	require.NoError(r, binary.Read(r.conn, binary.BigEndian, &size))
	frame := make([]byte, size)
	_, err := io.ReadFull(r.conn, frame)
	require.NoError(r, err)
	r.correlation = frame[4:8]
	req := kmsg.NewPtrFetchRequest()
	req.Version = fetchVersion
	clientID := int(binary.BigEndian.Uint16(frame[8:]))
	require.NoError(r, req.ReadFrom(frame[11+clientID:]))
	return req
}

type answer = kmsg.FetchResponseTopicPartition

// reply answers the last request, for partition 0 unless edit is nil.
func (r *rig) reply(edit func(*answer)) {
	resp := kmsg.NewPtrFetchResponse()
	resp.Version = fetchVersion
	resp.SessionID = 7
	if edit != nil {
		p := kmsg.NewFetchResponseTopicPartition()
		edit(&p)
		resp.Topics = []kmsg.FetchResponseTopic{{TopicID: orders, Partitions: []answer{p}}}
	}
	frame := resp.AppendTo(append(r.correlation[:4:4], 0))
	_, err := r.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	require.NoError(r, err)
}

func (r *rig) replyWithRecord(offset int64) {
	r.reply(func(p *answer) { p.RecordBatches = hostingtest.Batch(r.T, offset) })
}

// offsets returns the fetch offsets of a request by partition.
func offsets(req *kmsg.FetchRequest) map[int32]int64 {
	found := map[int32]int64{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			found[p.Partition] = p.FetchOffset
		}
	}
	return found
}

func TestASessionNamesOnlyThePartitionsThatMoved(t *testing.T) {
	run(t, func(r *rig) {
		r.followTwoPartitions()
		req := r.next()
		require.Equal(r, map[int32]int64{0: 0, 1: 0}, offsets(req))
		require.EqualValues(r, r.epochOf(1), req.ReplicaState.Epoch)
		r.replyWithRecord(0)
		req = r.next()
		require.Equal(r, map[int32]int64{0: 1}, offsets(req))
		require.Equal(r, []int32{7, 1}, []int32{req.SessionID, req.SessionEpoch})
		r.reply(func(p *answer) { p.HighWatermark = 1 })
		require.Empty(r, offsets(r.next()), "a new high watermark moves no offset")

		require.NoError(r, r.conn.Close())
		r.conn = nil
		req = r.next()
		require.Equal(r, map[int32]int64{0: 1, 1: 0}, offsets(req))
		require.Zero(r, req.SessionEpoch)

		r.Crash()
		require.EqualValues(r, 1, r.log().Offsets().LogEnd, "a fetch offset acknowledges the records below it")
	})
}

func TestAFollowerTakesTheLeadersEndAndStart(t *testing.T) {
	run(t, func(r *rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
		for offset := range int64(2) {
			r.next()
			r.replyWithRecord(offset)
		}
		r.next()
		r.reply(func(p *answer) {
			p.DivergingEpoch.Epoch = 0
			p.DivergingEpoch.EndOffset = 1
		})
		require.Equal(r, map[int32]int64{0: 1}, offsets(r.next()))
		r.reply(func(p *answer) {
			p.ErrorCode = kerr.OffsetOutOfRange.Code
			p.LogStartOffset = 50
		})
		require.Equal(r, map[int32]int64{0: 50}, offsets(r.next()))
		require.EqualValues(r, 50, r.log().Offsets().LogStart)
	})
}

func TestAFailingPartitionLeavesTheSessionUntilItsRetry(t *testing.T) {
	run(t, func(r *rig) {
		r.followTwoPartitions()
		r.next()
		r.reply(func(p *answer) { p.ErrorCode = kerr.KafkaStorageError.Code })
		req := r.next()
		require.Empty(r, offsets(req))
		require.Equal(r, []kmsg.FetchRequestForgottenTopic{{TopicID: orders, Partitions: []int32{0}}}, req.ForgottenTopics)
		require.Less(r, int64(req.MaxWaitMillis), fetchWait.Milliseconds())
		r.Pass(time.Duration(req.MaxWaitMillis) * time.Millisecond)
		r.reply(nil)
		require.Equal(r, map[int32]int64{0: 0}, offsets(r.next()))
	})
}

func TestOnlyAReplicaOutOfSyncIsThrottled(t *testing.T) {
	for _, inSync := range [][]int32{{2}, {2, 1}} {
		run(t, func(r *rig) {
			r.Apply(meta.PutKv{Key: "node/settings/default", Value: []byte(`{"version":1,"settings":{"` + backend.FollowerThrottledRate + `":"10"}}`)})
			r.Place(orders, 1, []int32{2, 1}, inSync, map[string]string{"follower.replication.throttled.replicas": "0:1"})
			r.next()
			before := time.Now()
			r.replyWithRecord(0)
			r.next()
			bytesAtRate := time.Since(before).Seconds() * 10 // of the bubble's clock
			if len(inSync) == 1 {
				require.InDelta(r, len(hostingtest.Batch(r.T, 0)), bytesAtRate, 1)
			} else {
				require.Less(r, bytesAtRate, 1.0)
			}
		})
	}
}

func TestAReplicaCatchesUpInFetchesOfItsOwnWhileThoseInSyncKeepTheirConnection(t *testing.T) {
	run(t, func(r *rig) {
		r.followTwoPartitions()
		r.next()
		r.Reassign(orders, func(a *meta.Assignment) { a.InSync = []int32{2} })
		r.Pass(4 * batchDelay)
		catchingUp := &rig{T: r.T, Node: r.Node, dialed: r.dialed}
		require.Equal(r, map[int32]int64{0: 0}, offsets(catchingUp.next()))
		r.replyWithRecord(0)
		forgotten := []kmsg.FetchRequestForgottenTopic{{TopicID: orders, Partitions: []int32{0}}}
		require.Equal(r, forgotten, r.next().ForgottenTopics)
		require.Zero(r, r.log().Offsets().LogEnd, "that partition had left the fetcher")

		r.Reassign(orders, func(a *meta.Assignment) { a.InSync = []int32{2, 1} })
		r.Pass(4 * batchDelay)
		catchingUp.replyWithRecord(0)
		require.Equal(r, map[int32]int64{0: 1}, offsets(catchingUp.next()), "it is copied while the other fetch waits")
		r.reply(nil)
		require.Equal(r, map[int32]int64{0: 1}, offsets(r.next()))
		r.Pass(4 * batchDelay)
		_, err := catchingUp.conn.Read(make([]byte, 1))
		require.ErrorIs(r, err, io.EOF)
		require.Empty(r, r.dialed)
	})
}

func TestALeaderStoresWhoIsInSync(t *testing.T) {
	run(t, func(r *rig) {
		r.Place(orders, 1, []int32{1, 2}, []int32{1, 2}, map[string]string{"min.insync.replicas": "1"})
		r.Pass(maxLag / 2)
		require.Equal(r, []int32{1, 2}, r.Assignment(orders).InSync)
		r.Pass(maxLag)
		require.Equal(r, []int32{1}, r.Assignment(orders).InSync)
		r.Apply()
		require.NoError(r, r.log().Replica().Fetched(0, isr.Fetch{Node: 2, BrokerEpoch: r.epochOf(2)}))
		r.Pass(time.Second)
		require.ElementsMatch(r, []int32{1, 2}, r.Assignment(orders).InSync)
		require.Empty(r, r.dialed)
	})
}

func TestAReplicaWithoutALeaderStopsFetchingAndReportsItsEnd(t *testing.T) {
	run(t, func(r *rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2}, nil)
		r.next()
		r.replyWithRecord(0)
		r.next()
		r.Reassign(orders, func(a *meta.Assignment) { a.Leader = -1 })
		r.Pass(time.Second)
		require.Equal(r, []meta.LogEnd{{Node: 1, BrokerEpoch: r.epochOf(1), Offset: 1}}, r.Assignment(orders).LogEnds)
		_ = r.conn.SetReadDeadline(time.Now().Add(time.Second)) // fails on a closed pipe
		_, err := r.conn.Read(make([]byte, 1))
		require.Error(r, err)
		require.NotErrorIs(r, err, os.ErrDeadlineExceeded)
	})
}

func TestAFollowerCopiesAnewWhenItsLeaderNamesAnotherGeneration(t *testing.T) {
	run(t, func(r *rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2}, nil)
		replyIn := func(generation byte, offset int64) {
			r.reply(func(p *answer) {
				p.RecordBatches, p.HighWatermark, p.LogStartOffset = hostingtest.Batch(r.T, offset), 100, 0
				p.UnknownTags.Set(kafkaext.GenerationTag, []byte{7: generation})
			})
		}
		r.next()
		replyIn(1, 0)
		require.Equal(r, map[int32]int64{0: 1}, offsets(r.next()))
		replyIn(1, 1)
		require.Equal(r, map[int32]int64{0: 2}, offsets(r.next()))
		replyIn(2, 2)
		require.Equal(r, map[int32]int64{0: 0}, offsets(r.next()))
		entries, err := r.Disk.List(hostingtest.DataDir)
		require.NoError(r, err)
		require.NotContains(r, fmt.Sprint(entries), "stray", "the leader has the records, or has removed them on purpose")
	})
}

func TestAFollowerSetsAsideTheLogThatOnlyItsLeaderHasToo(t *testing.T) {
	run(t, func(r *rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2}, nil)
		r.next()
		r.replyWithRecord(0)
		r.next()
		r.reply(func(p *answer) {
			p.RecordBatches, p.HighWatermark, p.LogStartOffset = hostingtest.Batch(r.T, 1), 100, 0
			p.UnknownTags.Set(kafkaext.GenerationTag, []byte{7: 1})
		})
		require.Equal(r, map[int32]int64{0: 0}, offsets(r.next()))
		entries, err := r.Disk.List(hostingtest.DataDir)
		require.NoError(r, err)
		stray := slices.IndexFunc(entries, func(e os.DirEntry) bool { return strings.HasSuffix(e.Name(), "-stray") })
		require.GreaterOrEqual(r, stray, 0)
		kept, err := vfs.ReadFile(r.Disk, path.Join(hostingtest.DataDir, entries[stray].Name(), "00000000000000000000.log"))
		require.NoError(r, err)
		require.Equal(r, []byte(hostingtest.Batch(r.T, 0)), kept)
	})
}

func TestALoneLeaderStoresItsWatermarkAndADeletionThatAReplicaMisses(t *testing.T) {
	run(t, func(r *rig) {
		r.Place(orders, 1, []int32{1, 2}, []int32{1, 2}, map[string]string{"min.insync.replicas": "2"})
		for range 3 {
			_, err := r.log().Append(r.Context(), hostingtest.Batch(r.T, 0), partition.AppendOptions{Acks: 1})
			require.NoError(r, err)
		}
		require.NoError(r, r.log().Replica().Fetched(0, isr.Fetch{Node: 2, BrokerEpoch: r.epochOf(2), Offset: 2}))
		settle := func() {
			r.Pass(2 * maxLag)
			r.Apply()
		}
		settle()
		settle()
		require.Equal(r, new(int64(2)), placement.Watermark(r.Assignment(orders)))

		_, err := r.log().DeleteRecords(1)
		require.NoError(r, err)
		awaited := make(chan error, 1)
		go func() { awaited <- r.log().Replica().AwaitLogStart(r.Context(), 1) }()
		settle()
		require.NoError(r, <-awaited)

		elected := placement.WithLeader(placement.WithInSync(r.Meta.View(), r.Assignment(orders), []int32{2}, 2), 2)
		require.Equal(r, new(int64(2)), placement.Watermark(elected))
		below, _ := placement.Deletion(elected)
		require.EqualValues(r, 1, below)
		require.Nil(r, placement.Watermark(placement.WithInSync(r.Meta.View(), elected, []int32{1, 2}, 2)))
		elected.Verified++
		require.Nil(r, placement.Watermark(elected), "an earlier release has changed the in-sync set")
	})
}

func TestAnEligibleFollowerReportsItsLossBeforeItCopiesAnew(t *testing.T) {
	run(t, func(r *rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2}, nil)
		r.Reassign(orders, func(a *meta.Assignment) { a.Eligible = []int32{1} })
		r.next()
		r.replyWithRecord(0)
		r.next()
		refuse := func() {
			r.reply(func(p *answer) {
				p.HighWatermark, p.LogStartOffset = 100, 0
				p.UnknownTags.Set(kafkaext.GenerationTag, []byte{7: 1})
			})
			r.next()
			r.Pass(time.Second)
		}
		refuse()
		require.EqualValues(r, 1, r.log().Offsets().LogEnd)
		require.Empty(r, r.Assignment(orders).Eligible)

		r.Apply()
		r.reply(nil)
		r.next()
		refuse()
		require.Zero(r, r.log().Offsets().LogEnd)
	})
}

func TestALeaderThatCannotRepeatADeletionTriesAgain(t *testing.T) {
	run(t, func(r *rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
		r.next()
		r.replyWithRecord(0)
		r.next()
		r.Disk.SetInjector(faultfs.When(faultfs.Writes, faultfs.FailFrom(1, syscall.ENOSPC)))
		r.Reassign(orders, func(a *meta.Assignment) {
			*a = placement.WithDeletion(*a, 1, 0)
			a.Leader, a.InSync = 1, []int32{1}
		})
		require.False(r, r.log().Leads())
		r.Disk.SetInjector(nil)
		r.Pass(2 * time.Second)
		require.True(r, r.log().Leads())
		require.EqualValues(r, 1, r.log().Offsets().LogStart)
	})
}
