package tier

import (
	"context"
	"encoding/hex"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

var topicID = meta.TopicID{1}

// cluster is the metadata and the store that the replicas of one partition share.
type cluster struct {
	t        *testing.T
	store    *faultstore.Store
	settings map[string]string
	mu       sync.Mutex
	state    *meta.State
}

func (c *cluster) ClusterID() string { return "test" }
func (c *cluster) Leads() bool       { return true }

func (c *cluster) View() *meta.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

func (c *cluster) Do(_ context.Context, command meta.Command) (meta.Result, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var results []meta.Result
	c.state, results = c.state.Apply(c.state.Index()+1, meta.Entry{Commands: []meta.Command{command}})
	return results[0], results[0].Err()
}

func (c *cluster) keys() (keys []string) {
	page, err := c.store.List(c.t.Context(), objstore.ListRequest{})
	require.NoError(c.t, err)
	for _, o := range page.Objects {
		keys = append(keys, o.Key)
	}
	return keys
}

// host is a node with one replica.
type host struct {
	*cluster
	fs         *memfs.FS
	epoch      int32
	follows    bool
	cacheBytes int64
	manager    *Manager
	log        *partition.Log
	stop       func()
	failures   []error
	lateEpochs []kafkalog.EpochEntry
}

// run gives a test a leader whose topic keeps almost nothing on disk.
func run(t *testing.T, test func(*testing.T, *host)) {
	synctest.Test(t, func(t *testing.T) { test(t, newCluster(t).newHost()) })
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, store: faultstore.New(mem.New(), nil), state: meta.Empty(), settings: map[string]string{
		"remote.storage.enable": "true", "local.retention.bytes": "1", "retention.ms": "-1",
	}}
	_, err := c.Do(t.Context(), meta.CreateTopic{Name: "t", ID: topicID, Partitions: 1})
	require.NoError(t, err)
	return c
}

func (c *cluster) newHost() *host {
	h := &host{cluster: c, fs: memfs.New()}
	h.start()
	c.t.Cleanup(func() { h.stop() })
	return h
}

func (h *host) config() topicconfig.Config {
	c, err := topicconfig.Parse(h.settings)
	require.NoError(h.t, err)
	return c
}

func (h *host) set(settings map[string]string) {
	maps.Copy(h.settings, settings)
	h.log.SetConfig(h.config())
}

func (h *host) start() {
	h.manager = New(Options{
		Meta: h.cluster, FS: h.fs, Now: time.Now, CacheBytes: h.cacheBytes,
		Store:   func(context.Context) (objstore.Store, error) { return h.store, nil },
		Logs:    func() iter.Seq[*partition.Log] { return slices.Values([]*partition.Log{h.log}) },
		Leads:   func(*partition.Log) bool { return !h.follows },
		Enabled: func(*meta.State, *meta.Topic) bool { return h.config().RemoteStorageEnable },
		Events: Events{Copied: func(int64) {}, Read: func(int64) {}, Deleted: func(int) {},
			LateEpoch: func(_ string, epoch int32, offset int64) {
				h.lateEpochs = append(h.lateEpochs, kafkalog.EpochEntry{Epoch: epoch, Start: offset})
			},
			Failed: func(_ string, err error) { h.failures = append(h.failures, err) }},
	})
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: h.fs})
	flusher, maintainer := partition.NewFlusher(partition.FlusherOptions{}), partition.NewMaintainer(partition.MaintainerOptions{})
	var err error
	h.log, err = partition.Open(partition.Options{
		Env: env, Flusher: flusher, Maintainer: maintainer, Tier: h.manager, Dir: "t-0", Topic: "t", TopicID: topicID,
		Config: h.config(), LeaderEpoch: h.epoch, RecoveryPoint: -1, HighWatermark: -1, LogStart: -1,
	})
	require.NoError(h.t, err)
	h.stop = func() {
		h.manager.Close()
		_ = h.log.Close() // fails after a power cut
		maintainer.Close()
		flusher.Close()
		_ = env.Close()
	}
}

func (h *host) cutPower(seed uint64) {
	h.fs.Kill()
	h.stop()
	h.fs = h.fs.Crash(memfs.CrashOptions{Seed: seed, KeepUnsynced: 0.5, Torn: true})
	h.epoch++
	h.start()
}

func (h *host) build(o batch.BuilderOptions, ts int64, value string) batch.Batch {
	builder := batch.NewBuilder(o)
	builder.Add(ts, nil, []byte(value))
	b, err := builder.Build()
	require.NoError(h.t, err)
	return b
}

func (h *host) append(ts int64, value string) {
	a, err := h.log.Append(h.t.Context(), h.build(batch.BuilderOptions{}, ts, value), partition.AppendOptions{ProduceVersion: -1})
	require.NoError(h.t, err)
	require.NoError(h.t, a.Wait(h.t.Context()))
}

// write appends one record for each letter, and rolls at each '|'.
func (h *host) write(script string) {
	for _, letter := range script {
		if letter != '|' {
			h.append(time.Now().UnixMilli(), string(letter))
			continue
		}
		_, err := h.log.Segments().Roll()
		require.NoError(h.t, err)
	}
}

func (h *host) tryMaintain() []error {
	synctest.Wait()
	h.failures = nil
	h.manager.Maintain(h.t.Context())
	return h.failures
}

func (h *host) maintain() { require.Empty(h.t, h.tryMaintain()) }

func (h *host) offset(ts int64) int64 {
	found, err := h.log.ListOffset(context.Background(), ts, partition.ReadUncommitted)
	require.NoError(h.t, err)
	return found.Offset
}

// text concatenates the values of the whole log.
func (h *host) text() string {
	var text strings.Builder
	for next := h.offset(partition.Earliest); next < h.offset(partition.Latest); {
		read, err := h.log.Read(context.Background(), next, partition.ReadUncommitted, 200, true)
		require.NoError(h.t, err)
		data, err := read.Records.AppendTo(nil)
		require.NoError(h.t, err)
		require.NotEmpty(h.t, data)
		read.Records.Release()
		for ; len(data) > 0; next++ {
			var b batch.Batch
			b, data, err = batch.Next(data)
			require.NoError(h.t, err)
			require.Equal(h.t, next, b.BaseOffset())
			records := b.Records(batch.Limits{})
			require.True(h.t, records.Next())
			text.Write(records.Record().Value)
			records.Close()
		}
	}
	return text.String()
}

func TestTieredLogMatchesAModelThroughFaultsAndPowerCuts(t *testing.T) {
	for seed := range uint64(25) {
		run(t, func(t *testing.T, h *host) {
			random := rand.New(rand.NewPCG(seed, 0))
			if seed == 1 {
				h.cacheBytes = 16 << 20 // chunks span blocks
				h.cutPower(0)
			}
			var values []string
			var stamps []int64
			start := 0
			for range 120 {
				switch n := random.IntN(20); {
				case n < 9:
					value := string(rune('a' + random.IntN(26)))
					if seed <= 1 {
						value = strings.Repeat(value, 400<<10) // several chunks
					}
					values, stamps = append(values, value), append(stamps, random.Int64N(50)+int64(len(values)))
					h.append(stamps[len(stamps)-1], value)
				case n < 12:
					h.write("|")
				case n < 15:
					h.store.SetInjector(func(faultstore.Op) faultstore.Fault {
						if random.IntN(6) == 0 {
							return faultstore.Fault{Err: objstore.ErrTransient, After: random.IntN(2) == 0}
						}
						return faultstore.Fault{}
					})
					h.tryMaintain()
					h.store.SetInjector(nil)
				case n == 15:
					h.cutPower(random.Uint64())
				case n == 16:
					start = min(start+random.IntN(5), len(values))
					_, err := h.log.DeleteRecords(int64(start))
					require.NoError(t, err)
				default:
					require.True(t, strings.Join(values[start:], "") == h.text(), "seed %d", seed)
					ts := random.Int64N(100)
					for i := start; int64(i) < h.offset(partition.EarliestLocal); i++ {
						if stamps[i] >= ts {
							require.EqualValues(t, i, h.offset(ts), "seed %d", seed)
							break
						}
					}
					synctest.Wait()
				}
			}
			h.write("|z")
			h.maintain()
			require.EqualValues(t, len(values), h.offset(partition.EarliestLocal))
			require.Len(t, h.keys(), len(h.manager.replica(h.log).manifest.Load().from(int64(start))), "no object is left over")
			require.Empty(t, h.log.Segments().Check())
		})
	}
}

func TestNamedOffsetsDescribeTheTier(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.write("a")
		h.append(time.Now().UnixMilli()+5, "b")
		h.write("|c|d")
		require.EqualValues(t, -1, h.offset(partition.LatestTiered))
		h.maintain()
		for name, want := range map[int64]int64{partition.Earliest: 0, partition.MaxTimestamp: 1, partition.LatestTiered: 2,
			partition.EarliestLocal: 3, partition.EarliestPendingUpload: 3} {
			require.Equal(t, want, h.offset(name), name)
		}
		calls := h.store.Calls()
		h.maintain()
		require.Equal(t, calls, h.store.Calls(), "an idle round costs no request")
	})
}

func TestASequentialReaderIsServedByLargeRanges(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		var want strings.Builder
		for i := range 40 {
			value := strings.Repeat(string(rune('A'+i)), 600<<10) // one chunk
			want.WriteString(value)
			h.append(1, value)
			if i%20 == 19 {
				h.write("|")
			}
		}
		h.write("z")
		h.maintain()
		require.True(t, want.String()+"z" == h.text())
		require.LessOrEqual(t, h.store.Count(objstore.OpReadRange), 1+2*2, "a first chunk, and an index and a block for each segment")
	})
}

func TestAFailedUploadKeepsItsSegmentAndTheCopiesBeforeIt(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.write("a|b|c|d|e")
		h.store.SetInjector(faultstore.When(func(op faultstore.Op) bool { return strings.Contains(op.Key, "/00000000000000000002_") },
			faultstore.Always(faultstore.Fault{Err: objstore.ErrTransient})))
		require.Len(t, h.tryMaintain(), 1)
		require.EqualValues(t, 2, h.offset(partition.EarliestLocal))
		_, lag := h.manager.Usage()
		require.EqualValues(t, 2*69, lag)
		h.store.SetInjector(nil)
		h.maintain()
		require.EqualValues(t, 4, h.offset(partition.EarliestLocal))
		require.Equal(t, "abcde", h.text())
	})
}

func TestTotalRetentionCountsBothTiers(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.set(map[string]string{"local.retention.bytes": "138"}) // a batch has 69 bytes
		h.write("a|b|c|d|e|f")
		h.maintain()
		h.set(map[string]string{"retention.bytes": "276"})
		h.maintain()
		require.Equal(t, "cdef", h.text())
		require.Len(t, h.keys(), 3)

		h.set(map[string]string{"retention.ms": "1000"})
		<-time.After(2 * time.Second)
		h.maintain() // rolls
		h.maintain()
		require.Empty(t, h.text())
		require.Empty(t, h.keys())
	})
}

func TestTotalRetentionContinuesWhileTheStoreIsDown(t *testing.T) {
	for name, test := range map[string]struct {
		before func(*host)
		byAge  int64
	}{
		"never reached":                   {func(*host) {}, 3},
		"listed before":                   {(*host).maintain, 3},
		"unknown timestamps in the store": {func(h *host) { h.maintain(); h.cutPower(1) }, 0},
	} {
		run(t, func(t *testing.T, h *host) {
			h.write("a|b")
			test.before(h)
			h.store.SetInjector(faultstore.Always(faultstore.Fault{Err: objstore.ErrTransient}))
			h.write("|c|")
			require.NotEmpty(t, h.tryMaintain())
			<-time.After(2 * time.Second)
			h.write("d|e|f")
			h.set(map[string]string{"retention.ms": "1000"})
			require.NotEmpty(t, h.tryMaintain())
			require.Equal(t, test.byAge, h.offset(partition.Earliest), name)
			h.set(map[string]string{"retention.bytes": "138"})
			require.NotEmpty(t, h.tryMaintain())
			require.EqualValues(t, 4, h.log.Segments().FirstSegmentBase(), name)
			h.store.SetInjector(nil)
			h.maintain()
			require.Equal(t, "ef", h.text(), name)
			require.Len(t, h.keys(), 1, name)
		})
	}
}

func TestCopyLagAndDisabledCopiesLeaveSegmentsOnDisk(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.set(map[string]string{"local.retention.bytes": "-2", "remote.copy.lag.ms": "5000"})
		h.write("a|b")
		h.maintain()
		require.Empty(t, h.keys())
		<-time.After(6 * time.Second)
		h.maintain()
		require.Len(t, h.keys(), 1)

		h.set(map[string]string{"remote.log.copy.disable": "true", "remote.copy.lag.ms": "0"})
		h.write("|c|d")
		h.maintain()
		require.Len(t, h.keys(), 1)
		h.set(map[string]string{"remote.log.copy.disable": "false", "local.retention.bytes": "1"})
		h.maintain()
		require.Len(t, h.keys(), 3)
		require.Equal(t, "abcd", h.text())
	})
}

func TestDisablingAndDeletingLeaveNoObjects(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.write("a|b|c")
		h.maintain()
		h.set(map[string]string{"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
		h.cutPower(1)
		h.maintain()
		require.Empty(t, h.keys())

		h.set(map[string]string{"remote.storage.enable": "true"})
		h.cutPower(2)
		h.write("|d")
		h.maintain()
		require.Equal(t, "cd", h.text())
		require.Len(t, h.keys(), 1)

		_, err := h.Do(t.Context(), meta.DeleteTopic{ID: topicID})
		require.NoError(t, err)
		require.NoError(t, h.log.Close())
		h.maintain()
		require.Empty(t, h.keys())
		require.Empty(t, maps.Collect(h.View().List(keyPrefix)))
	})
}

func TestEnablingTieringAfterALossOfMetadataFindsTheObjects(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.write("a|b|c")
		h.maintain()
		_, err := h.Do(t.Context(), meta.DeleteKv{Key: checkpointKey(h.log)})
		require.NoError(t, err)
		h.set(map[string]string{"remote.storage.enable": "false"})
		h.cutPower(1)
		h.maintain()
		require.Equal(t, "c", h.text())
		h.set(map[string]string{"remote.storage.enable": "true"})
		h.maintain()
		require.Equal(t, "abc", h.text())
	})
}

func TestAnAbortIsFoundInTheSegmentOfItsRecords(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		replicate := func(b batch.Batch) {
			_, err := h.log.Segments().AppendAt(b, h.log.Segments().LogEnd())
			require.NoError(t, err)
		}
		replicate(h.build(batch.BuilderOptions{HasProducer: true, ProducerID: 7, Transactional: true}, 1, "x"))
		h.write("|a|b|c")
		h.maintain()
		require.Empty(t, h.keys(), "an open transaction is not copied")
		replicate(batch.EndMarker(batch.EndMarkerOptions{BaseOffset: 4, ProducerID: 7}))
		h.write("|d|e")
		h.maintain()
		require.EqualValues(t, 6, h.offset(partition.EarliestLocal))
		for offset, want := range []int{1, 1, 1, 1, 1, 0} {
			read, err := h.log.Read(context.Background(), int64(offset), partition.ReadCommitted, 1, true)
			require.NoError(t, err)
			require.Len(t, read.Aborted, want)
		}
		require.Equal(t, 2*5, h.store.Count(objstore.OpReadRange), "one index and one chunk for each segment")
	})
}

func TestCorruptAndMissingObjectsAreErrors(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.write("a|b|c|d")
		h.maintain()
		keys := h.keys()
		data, err := h.store.Get(t.Context(), keys[0])
		require.NoError(t, err)
		data[3] ^= 1
		require.NoError(t, h.store.Put(t.Context(), keys[0], data))
		require.NoError(t, h.store.Delete(t.Context(), keys[1]))
		h.cutPower(1)
		h.maintain()
		for offset, want := range []string{"corrupt chunk", "offset 1 is neither on disk nor in the object store"} {
			_, err = h.log.Read(context.Background(), int64(offset), partition.ReadUncommitted, 1, true)
			require.ErrorIs(t, err, partition.ErrStorage)
			require.ErrorContains(t, err, want)
		}
		_, err = h.log.DeleteRecords(2)
		require.NoError(t, err)
		require.Equal(t, "cd", h.text())
	})
}

func TestANewLeaderContinuesWhereTheOldOneStopped(t *testing.T) {
	run(t, func(t *testing.T, leader *host) {
		follower := leader.newHost()
		follower.follows = true
		leader.write("a|bcd|ef")
		follower.write("ab|cde|f")
		follower.maintain()
		require.Empty(t, leader.keys())
		leader.maintain()
		follower.maintain()
		require.EqualValues(t, 2, follower.offset(partition.EarliestLocal))

		_, err := leader.log.DeleteRecords(1)
		require.NoError(t, err)
		leader.maintain()
		follower.follows = false
		follower.maintain()
		require.EqualValues(t, 5, follower.offset(partition.EarliestLocal))
		require.Equal(t, "bcdef", follower.text())
	})
}

func TestObjectsOfADiscardedHistoryAreIgnored(t *testing.T) {
	run(t, func(t *testing.T, old *host) {
		old.write("a|b|c|d")
		old.maintain()
		unclean := old.newHost()
		unclean.write("a|")
		unclean.cutPower(1)
		unclean.write("B|C|D")
		unclean.maintain()
		require.EqualValues(t, 3, unclean.offset(partition.EarliestLocal))
		require.Equal(t, "aBCD", unclean.text())
	})
}

var goldenIndex = index{
	version:  1,
	chunks:   []chunk{{End: 9, MaxTimestamp: 3, Bytes: 70, CRC: 4}},
	aborted:  []kafkalog.AbortedTxn{{ProducerID: 5, FirstOffset: 6, LastOffset: 7, LastStableOffset: 8}},
	epochs:   []kafkalog.EpochEntry{{Epoch: 1, Start: 2}},
	snapshot: []byte{0xee},
}

func TestFormatsAreStable(t *testing.T) {
	encoded := goldenIndex.encode()
	require.Equal(t, "544d5453"+"0000000100000001000000010000000100000001"+
		"0000000000000009000000000000000000000000000000030000004600000004"+
		"0000000000000005000000000000000600000000000000070000000000000008"+
		"000000010000000000000002"+"ee"+"706d58de", hex.EncodeToString(encoded))
	decoded, err := decodeIndex(encoded, 70)
	require.NoError(t, err)
	require.Equal(t, &goldenIndex, decoded)
	require.EqualValues(t, 0xe3069283, decoded.checksum([]byte("123456789")))
	decoded.version = indexVersion
	encoded = decoded.encode()
	require.EqualValues(t, 2, encoded[7])
	decoded, err = decodeIndex(encoded, 70)
	require.NoError(t, err)
	require.EqualValues(t, 0xcbf43926, decoded.checksum([]byte("123456789")))
	encoded[7] = 3
	_, err = decodeIndex(encoded, 70)
	require.ErrorContains(t, err, "version 3")

	require.Equal(t, "544d54430000000100000000000000020000000000000009", hex.EncodeToString(checkpoint{2, 9}.encode()))
	const key = "p/00000000000000000008_00000000000000000019_-1_3_70.segment"
	s, ok := parseSegment(objstore.Info{Key: key, Size: 100})
	require.True(t, ok)
	require.Equal(t, segment{key, 8, 19, -1, 3, 70, 30, 0}, s)
	const versioned = "p/00000000000000000008_00000000000000000019_-1_3_70_41.segment"
	s, ok = parseSegment(objstore.Info{Key: versioned, Size: 100})
	require.True(t, ok)
	require.Equal(t, segment{versioned, 8, 19, -1, 3, 70, 30, 41}, s)
}

func FuzzDecodeIndex(f *testing.F) {
	f.Add(goldenIndex.encode(), int64(70))
	f.Fuzz(func(t *testing.T, data []byte, size int64) {
		if x, err := decodeIndex(data, size); err == nil {
			require.Equal(t, data, x.encode())
		}
	})
}
