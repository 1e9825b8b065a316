package partition

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// replicaSet is three replicas of a partition on one disk. The test plays the controller and the fetchers.
type replicaSet struct {
	*testing.T
	disk     *disk
	logs     [3]*Log
	role     Role
	sequence int32
	emptied  int // how often a follower has begun its copy anew
	setAside int // how often a follower was told to keep the records that it removes
}

// A leader that is alone must commit too, or it would compact nothing.
var compacted = map[string]string{"min.insync.replicas": "1", "cleanup.policy": "compact", "delete.retention.ms": "1000"}

func withReplicas(t *testing.T, settings map[string]string, test func(*replicaSet)) {
	synctest.Test(t, func(t *testing.T) { withReplicasInBubble(t, settings, test) })
}

func withReplicasInBubble(t *testing.T, settings map[string]string, test func(*replicaSet)) {
	s := &replicaSet{T: t, disk: newDisk(t), role: Role{Replicas: []int32{0, 1, 2}}}
	s.disk.settings = settings
	defer func() {
		s.disk.logs = s.logs[:]
		require.NoError(t, s.disk.stop())
	}()
	for node := range int32(3) {
		s.open(node)
	}
	s.elect(0, 0, 1, 2)
	test(s)
}

// open has no checkpoint of the high watermark, as after a crash.
func (s *replicaSet) open(node int32) {
	d := s.disk
	l, err := Open(Options{
		Env: d.env, Flusher: d.flusher, Maintainer: d.maintainer, Dir: fmt.Sprint("data/orders-", node), Topic: "orders", Index: node,
		Config: newSettingsOf(s.T, d.settings), RecoveryPoint: -1, HighWatermark: -1, LogStart: -1,
		Replica: &ReplicaOptions{
			Node: node, CaughtUp: func() {}, Truncated: func() error { return nil },
			Discarding: func(_ *kafkalog.Log, mayBeLastCopy bool) error {
				if mayBeLastCopy {
					s.setAside++
				}
				return nil
			},
		},
	})
	require.NoError(s, err)
	s.logs[node] = l
}

func (s *replicaSet) restart(node int32) {
	require.NoError(s, s.logs[node].Close())
	s.open(node)
	if node == s.role.Leader {
		s.role.LeaderEpoch++
	}
	s.setInSync(s.role.InSync...)
}

func (s *replicaSet) leader() *Log { return s.logs[s.role.Leader] }

func (s *replicaSet) elect(leader int32, inSync ...int32) {
	s.role.Leader = leader
	s.role.LeaderEpoch++
	s.setInSync(inSync...)
}

func (s *replicaSet) setInSync(nodes ...int32) {
	s.role.InSync = nodes
	s.role.Version++
	for _, l := range s.logs {
		require.NoError(s, l.Replica().SetRole(s.role))
	}
}

// fetch runs one fetch of a follower, and reports whether that had nothing left to do.
func (s *replicaSet) fetch(node int32, maxBytes int) (done bool) {
	done, err := s.fetchWith(node, maxBytes, func() {})
	require.NoError(s, err)
	return done
}

// fetchWith calls awaitAnswer before the follower applies the answer, and returns the follower's error.
func (s *replicaSet) fetchWith(node int32, maxBytes int, awaitAnswer func()) (done bool, _ error) {
	leader, follower := s.leader(), s.logs[node].Replica()
	at, err := follower.Position(s.Context())
	require.NoError(s, err)
	if epoch, end := leader.EndOffsetForEpoch(at.LastEpoch); at.LastEpoch >= 0 && (epoch < at.LastEpoch || end < at.LogEnd) {
		awaitAnswer()
		_, err := follower.Truncate(at, epoch, end)
		return false, err
	}
	require.NoError(s, leader.Replica().Fetched(at.LeaderEpoch, isr.Fetch{Node: node, Offset: at.LogEnd, LogStart: at.LogStart}))
	read, err := leader.Replica().Read(s.Context(), at.LogEnd, maxBytes, true)
	awaitAnswer()
	if errors.Is(err, ErrOffsetOutOfRange) {
		return false, follower.Reset(at, read.Offsets.LogStart)
	}
	require.NoError(s, err)
	records, err := read.Records.AppendTo(nil)
	require.NoError(s, err)
	read.Records.Release()
	emptied, err := follower.Continue(at, read.Generation, read.Offsets.LogStart)
	if err != nil {
		return false, err
	}
	if emptied {
		require.NotContains(s, s.role.InSync, node)
		s.emptied++
		return false, nil
	}
	var wakeups Wakeups
	err = follower.Append(&wakeups, at, records, read.Offsets.HighWatermark, read.Offsets.LogStart)
	wakeups.Send()
	return at.LogEnd == read.Offsets.LogEnd && at.LogStart == read.Offsets.LogStart, err
}

// catchUp fetches until the nodes have the leader's log and its high watermark.
func (s *replicaSet) catchUp(nodes ...int32) {
	synctest.Wait()
	for _, node := range slices.Concat(nodes, nodes) {
		for tries := 0; node != s.role.Leader && !s.fetch(node, 1<<20); tries++ {
			require.Less(s, tries, 1000, "node %d does not catch up", node)
		}
	}
}

// write appends to the leader alone. An empty value is a tombstone.
func (s *replicaSet) write(o batch.BuilderOptions, key, value string) {
	b := batch.NewBuilder(o)
	var data []byte
	if value != "" {
		data = []byte(value)
	}
	b.Add(time.Now().UnixMilli(), []byte(key), data)
	built, err := b.Build()
	require.NoError(s, err)
	_, err = s.leader().Append(s.Context(), built, AppendOptions{Acks: 1, ProduceVersion: -1})
	require.NoError(s, err)
	synctest.Wait()
}

func (s *replicaSet) commit(key, value string) {
	s.write(batch.BuilderOptions{}, key, value)
	s.catchUp(s.role.InSync...)
}

func (s *replicaSet) writeInTransaction(key, value string) {
	s.write(batch.BuilderOptions{HasProducer: true, ProducerID: 7, BaseSequence: s.sequence, Transactional: true}, key, value)
	s.sequence++
	s.catchUp(s.role.InSync...)
}

func (s *replicaSet) endTransaction(commit bool) {
	_, err := s.leader().AppendMarker(s.Context(), Marker{ProducerID: 7, Commit: commit}, s.role.LeaderEpoch)
	require.NoError(s, err)
	s.catchUp(s.role.InSync...)
}

// compact runs passes that are further apart than delete.retention.ms. Each has a new record to work on.
func (s *replicaSet) compact(node int32, passes int) {
	for range passes {
		s.commit("clock", "tick")
		_, err := s.logs[node].disk.files().Roll()
		require.NoError(s, err)
		_, err = s.logs[node].Compact(s.Context(), kafkalog.CompactionOptions{MapBytes: 64 << 10})
		require.NoError(s, err)
		<-time.After(2 * time.Second)
	}
}

// table returns the keys and values that a consumer with read_committed ends up with.
func (s *replicaSet) table(node int32) map[string]string {
	l, table := s.logs[node], map[string]string{}
	for at := l.Offsets().LogStart; at < l.Offsets().LastStable; {
		read, err := l.Read(context.Background(), at, ReadCommitted, 1, true)
		require.NoError(s, err)
		data, err := read.Records.AppendTo(nil)
		require.NoError(s, err)
		read.Records.Release()
		b := batch.Batch(data)
		at = b.NextOffset()
		isAborted := slices.ContainsFunc(read.Aborted, func(t AbortedTxn) bool {
			return t.ProducerID == b.ProducerID() && t.FirstOffset <= b.BaseOffset()
		})
		if isAborted || b.Attributes().Control() {
			continue
		}
		records := b.Records(batch.Limits{})
		for records.Next() {
			table[string(records.Record().Key)] = string(records.Record().Value)
		}
		records.Close()
	}
	maps.DeleteFunc(table, func(key, value string) bool { return key == "clock" || value == "" })
	return table
}

func (s *replicaSet) requireTable(want map[string]string) {
	s.Helper()
	s.catchUp(0, 1, 2)
	for node, l := range s.logs {
		require.Equal(s, want, s.table(int32(node)), "node %d", node)
		require.Equal(s, s.leader().Offsets().LogEnd, l.Offsets().LastStable, "node %d", node)
	}
}

// leave takes node 2 out of the in-sync set for longer than the leader waits for it.
func (s *replicaSet) leave() {
	s.setInSync(0, 1)
	<-time.After(time.Minute)
}

func TestAReplicaThatMissedARemovedTombstoneOrMarkerCopiesTheLogAnew(t *testing.T) {
	for name, miss := range map[string]func(*replicaSet){
		"tombstone": func(s *replicaSet) {
			s.commit("ada", "deleted")
			s.leave()
			s.commit("ada", "")
		},
		"marker": func(s *replicaSet) {
			s.writeInTransaction("ada", "aborted")
			s.leave()
			s.endTransaction(false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withReplicas(t, compacted, func(s *replicaSet) {
				miss(s)
				s.writeInTransaction("bo", "committed")
				s.endTransaction(true)
				s.compact(0, 3)
				s.restart(0)
				s.requireTable(map[string]string{"bo": "committed"})
				require.Equal(s, 1, s.emptied)
				require.Zero(s, s.setAside)
			})
		})
	}
}

func TestAReplicaThatCopiesTheOnlyOtherLogAnewSetsItsRecordsAside(t *testing.T) {
	withReplicas(t, compacted, func(s *replicaSet) {
		for absence := 1; absence <= 2; absence++ {
			s.commit("ada", "deleted")
			s.leave()
			s.commit("ada", "")
			s.commit("bo", "kept")
			s.compact(0, 3)
			s.setInSync(0)
			s.catchUp(1, 2)
			require.Equal(s, absence, s.emptied)
			require.Equal(s, absence, s.setAside)
			s.setInSync(0, 1, 2)
		}
	})
}

func TestAReplicaThatMissedOnlyOverwrittenValuesContinues(t *testing.T) {
	withReplicas(t, compacted, func(s *replicaSet) {
		s.commit("ada", "first")
		s.leave()
		s.commit("ada", "second")
		s.commit("ada", "third")
		s.compact(0, 2)
		s.restart(0)
		s.requireTable(map[string]string{"ada": "third"})
		require.Zero(s, s.emptied)
	})
}

func TestALeaderKeepsItsTombstonesOnlyWhileAFollowerCopies(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Minute} {
		withReplicas(t, compacted, func(s *replicaSet) {
			s.leave()
			s.commit("ada", "deleted")
			s.commit("bo", "")
			s.compact(0, 2)
			s.fetch(2, 1)
			s.commit("ada", "")
			<-time.After(pause)
			s.compact(0, 2)
			s.requireTable(map[string]string{})
			require.Equal(s, pause > 0, s.emptied > 0)
		})
	}
}

func TestAReplicaThatWasCopiedAfterCompactionNoticesADivergence(t *testing.T) {
	withReplicas(t, compacted, func(s *replicaSet) {
		s.setInSync(0, 1)
		s.commit("tea", "acknowledged")
		s.write(batch.BuilderOptions{}, "tea", "only on node 0")
		s.elect(1, 1)
		s.commit("clock", "the first of its epoch")
		s.compact(1, 1)
		s.catchUp(2)
		s.restart(2)
		s.elect(2, 2)
		s.requireTable(map[string]string{"tea": "acknowledged"})
	})
}

func TestALeaderWithoutWritesKeepsTheStartOfTheEpochBefore(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		s.commit("a", "first")
		s.write(batch.BuilderOptions{}, "a", "not yet on node 1")
		s.elect(1, 0, 1, 2)
		s.elect(0, 0, 1, 2)
		s.commit("a", "last")
		require.Equal(s, s.logs[0].disk.files().Epochs(), s.logs[1].disk.files().Epochs())
	})
}

func TestALoneLeaderShowsOnlyWhatTheEligibleReplicasHave(t *testing.T) {
	withReplicas(t, map[string]string{"min.insync.replicas": "2"}, func(s *replicaSet) {
		s.commit("a", "committed")
		s.write(batch.BuilderOptions{}, "a", "only on node 0")
		s.role.Eligible = []int32{1, 2}
		s.setInSync(0)
		watermark := s.leader().Replica().ProposeWatermark(s.role.Version)

		s.restart(0)
		require.Empty(s, s.table(0))
		_, err := s.leader().ListOffset(context.Background(), Latest, ReadUncommitted)
		require.ErrorIs(s, err, ErrOffsetNotAvailable)
		require.Nil(s, s.leader().Replica().ProposeWatermark(s.role.Version))

		s.role.Watermark = watermark
		s.setInSync(0)
		require.Equal(s, map[string]string{"a": "committed"}, s.table(0))
		latest, err := s.leader().ListOffset(context.Background(), Latest, ReadUncommitted)
		require.NoError(s, err)
		require.EqualValues(s, 1, latest.Offset)
	})
}

func TestADeletionReachesAReplicaThatWasAwayBeforeItLeads(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		s.commit("erased", "x")
		s.commit("kept", "x")
		s.setInSync(0, 1)
		_, err := s.leader().DeleteRecords(1)
		require.NoError(s, err)
		s.catchUp(1)
		await := func() error {
			ctx, cancel := context.WithTimeout(s.Context(), time.Second)
			defer cancel()
			return s.leader().Replica().AwaitLogStart(ctx, 1)
		}
		require.ErrorIs(s, await(), context.DeadlineExceeded)
		s.role.Deletion, _ = s.leader().Replica().ProposeDeletion()
		s.setInSync(0, 1)
		require.NoError(s, await())

		s.elect(2, 2)
		require.Equal(s, map[string]string{"kept": "x"}, s.table(2))
	})
}

func TestAStoredDeletionSparesTheRecordsOfAnUncleanLeader(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		s.commit("erased", "x")
		s.role.Deletion = Deletion{Below: 5, LeaderEpoch: s.role.LeaderEpoch}
		s.elect(2, 2)
		s.commit("new", "x")
		s.restart(2)
		require.Equal(s, map[string]string{"new": "x"}, s.table(2))
	})
}

func TestCompactedReplicasMatchAModelThroughAbsencesAndElections(t *testing.T) {
	emptied := 0
	for seed := range sweep.Seeds(t, sweep.Count(6, 200)) {
		withReplicas(t, compacted, func(s *replicaSet) {
			random := rand.New(rand.NewPCG(seed, 0))
			model := map[string]string{}
			for step := range 150 {
				s.takeRandomStep(random, model, fmt.Sprint("value ", step))
				for _, node := range s.role.InSync {
					s.catchUp(s.role.InSync...)
					require.Equal(s, model, s.table(node), "seed %d, step %d, node %d", seed, step, node)
				}
			}
			s.requireTable(model)
			emptied += s.emptied
		})
	}
	require.Positive(t, emptied)
}

func (s *replicaSet) takeRandomStep(random *rand.Rand, model map[string]string, value string) {
	node, key := random.Int32N(3), fmt.Sprint("key ", random.IntN(6))
	isInSync := slices.Contains(s.role.InSync, node)
	others := slices.DeleteFunc(slices.Clone(s.role.InSync), func(n int32) bool { return n == node })
	switch p := random.IntN(20); {
	case p < 3:
		s.commit(key, value)
		model[key] = value
	case p < 5:
		s.commit(key, "")
		delete(model, key)
	case p < 7:
		s.writeInTransaction(key, value)
		if len(others) > 0 && node != s.role.Leader {
			s.setInSync(others...)
		}
		commit := random.IntN(2) == 0
		s.endTransaction(commit)
		if commit {
			model[key] = value
		}
	case p < 12:
		s.compact(node, 1)
	case p < 13:
		s.restart(node)
	case p < 14:
		<-time.After(time.Minute)
	case p < 15 && node == s.role.Leader && len(others) > 0:
		s.write(batch.BuilderOptions{}, key, "lost with its leader")
		s.elect(others[0], others...)
	case isInSync:
		s.elect(node, s.role.InSync...)
	case p < 19:
		s.fetch(node, 1)
	default:
		s.catchUp(node)
		s.setInSync(append(others, node)...)
	}
}
