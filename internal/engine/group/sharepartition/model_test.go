package sharepartition

import (
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

const (
	modelSize  = 60
	modelBatch = 4
	modelStart = sharestate.PageSize - 30 // so that a batch crosses a page
)

var modelLimits = Limits{LockMs: 30, Deliveries: 3, Locks: 20}

// modelRecord is the state of one offset.
type modelRecord struct {
	finished   bool
	failure    sharestate.Failure
	owner      string
	expires    int64
	deliveries int16
}

func (r *modelRecord) release() {
	r.owner = ""
	if r.deliveries >= modelLimits.Deliveries {
		r.failure = sharestate.Exhausted
	}
}

// model runs a partition and its coordinator beside one struct for each offset.
type model struct {
	*testing.T
	random        *rand.Rand
	now           int64
	live, durable [modelSize]modelRecord
	due           [modelSize / modelBatch]int64

	partition *Partition
	group     *sharegroup.Group
	token     int32
	compacted map[string][]byte // the coordinator's log
}

// oneTopic is a catalog whose only topic has the zero id and one partition.
type oneTopic struct{}

func (oneTopic) ByName(string) (assignor.Topic, bool) {
	return assignor.Topic{Name: "t", Partitions: 1}, true
}
func (oneTopic) NameOf([16]byte) (string, bool) { return "t", true }
func (oneTopic) Names() iter.Seq[string]        { return slices.Values([]string{"t"}) }

// kill restarts the leader and the coordinator, which replays its log in an arbitrary order of keys.
func (m *model) kill() {
	m.group = sharegroup.New(sharegroup.Host{Catalog: oneTopic{}, NewToken: m.random.Int32, Append: func(r sharegroup.Record) {
		key, value, err := records.Encode(coordinator.ShareRecord{Group: "g", Record: r})
		require.NoError(m, err)
		m.compacted[string(key)] = value
	}})
	for key, value := range m.compacted {
		r, err := records.Decode([]byte(key), value)
		require.NoError(m, err)
		m.group.Apply(r.(coordinator.ShareRecord).Record)
	}
	state, token, err := m.group.Load(assignor.Partition{}, 1)
	require.NoError(m, err)
	require.ErrorIs(m, m.group.Store(assignor.Partition{}, m.token, state), sharestate.ErrFenced)
	_, _, err = m.group.Load(assignor.Partition{}, 0)
	require.ErrorIs(m, err, sharestate.ErrFenced)
	state.Next = max(state.Next, modelStart)
	m.partition, m.token, m.live = New(state, math.MaxInt64), token, m.durable
	m.partition.Limits = modelLimits
}

func (m *model) commit() {
	change := m.partition.TakeChange()
	change = sharestate.FromBatches(change.Next, sharestate.Batches[kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch](change))
	require.NoError(m, m.group.Store(assignor.Partition{}, m.token, change))
	for i, r := range m.live {
		if r.owner != "" {
			r.owner, r.deliveries = "", r.deliveries-1
		}
		m.durable[i] = r
	}
}

func (m *model) releaseIf(chosen func(*modelRecord) bool) {
	for i := range m.live {
		if r := &m.live[i]; r.owner != "" && chosen(r) {
			r.release()
		}
	}
}

// fetch must yield the first records that are due, unfinished and free.
func (m *model) fetch(member string) {
	var want, got []sharestate.Range
	limit, batch, locked := 1+m.random.Int64N(modelBatch), -1, int64(0)
	for _, r := range m.live {
		locked += int64(len(r.owner))
	}
	for i, left := 0, limit; i < modelSize && left > 0 && locked < modelLimits.Locks; i++ {
		if r := &m.live[i]; !r.finished && r.failure == sharestate.NotFailed && r.owner == "" && m.due[i/modelBatch] <= m.now && (batch < 0 || batch == i/modelBatch) {
			r.owner, r.expires, r.deliveries, batch, left = member, m.now+modelLimits.LockMs, r.deliveries+1, i/modelBatch, left-1
			want = appendRange(want, sharestate.Range{First: modelStart + int64(i), Last: modelStart + int64(i), Deliveries: r.deliveries})
		}
	}
	for got == nil {
		first, _, ok := m.partition.Available(0, m.now)
		if !ok || first == modelStart+modelSize {
			break
		}
		batch := (first - modelStart) / modelBatch
		if last := modelStart + (batch+1)*modelBatch - 1; m.due[batch] > m.now {
			m.partition.Defer(first, last, m.due[batch])
		} else {
			m.partition.Acquire(&got, member, first, last, limit, m.now)
		}
	}
	require.Equal(m, want, got)
}

// forward must find exactly the failed records, and finishes them.
func (m *model) forward() {
	var want []sharestate.Range
	for i := range m.live {
		if r := &m.live[i]; !r.finished && r.failure != sharestate.NotFailed {
			offset := modelStart + int64(i)
			want = appendRange(want, sharestate.Range{First: offset, Last: offset, Deliveries: r.deliveries, Failure: r.failure})
			r.finished = true
		}
	}
	require.Equal(m, want, m.partition.Failed(modelSize))
	m.partition.FinishFailed(want)
	require.False(m, m.partition.HasFailed())
}

func (m *model) acknowledge() {
	from, member := m.random.IntN(modelSize), "a"
	for from < modelSize-1 && m.live[from].owner == "" && m.random.IntN(50) > 0 {
		from++
	}
	to, after, held := min(from+1+m.random.IntN(3), modelSize), m.live, true
	ack := Ack{First: modelStart + int64(from), Last: modelStart + int64(to-1)}
	for i := from; i < to; i++ {
		kind, r := int8(m.random.IntN(5)), &after[i]
		switch ack.Types = append(ack.Types, kind); {
		case modelStart+int64(i) < m.partition.Start():
			require.True(m, r.finished)
		case r.owner != member:
			held = false
		case kind == Release:
			r.release()
		case kind == Reject:
			r.owner, r.failure = "", sharestate.Rejected
		case kind == Renew:
			r.expires = m.now + modelLimits.LockMs
		default:
			r.owner, r.finished = "", true
		}
	}
	require.NoError(m, Validate([]Ack{ack}, true))
	_, err := m.partition.Acknowledge(member, []Ack{ack}, m.now)
	require.Equal(m, held, err == nil)
	if held {
		m.live = after
	}
}

func TestAcceptedRecordsNeverReturnAndOthersAlwaysDoUpToTheirLimit(t *testing.T) {
	for seed := range sweep.Seeds(t, 200) {
		m := &model{T: t, random: rand.New(rand.NewPCG(seed, 0)), compacted: map[string][]byte{}}
		for i := range m.due {
			m.due[i] = m.random.Int64N(400) - 200
		}
		for m.kill(); m.partition.Start() < modelStart+modelSize; m.now++ {
			require.Less(t, m.now, int64(10_000), "seed %d does not drain", seed)
			m.partition.Expire(m.now)
			m.releaseIf(func(r *modelRecord) bool { return r.expires <= m.now })
			switch step, member := m.random.IntN(40), string("aab"[m.random.IntN(3)]); {
			case step == 0:
				m.kill()
			case step == 1:
				m.partition.ReleaseAll(member)
				m.releaseIf(func(r *modelRecord) bool { return r.owner == member })
			case step < 4:
				m.forward()
			case step < 8:
				m.commit()
			case step < 22:
				m.fetch(member)
			default:
				m.acknowledge()
			}
		}
		for _, r := range m.live {
			require.True(t, r.finished && r.deliveries > 0, "seed %d", seed)
		}
		require.Zero(t, m.partition.spans)
	}
}

func TestOneWaitingRecordKeepsNoStateOfThoseBehindIt(t *testing.T) {
	p := New(sharestate.State{}, 0)
	p.Defer(0, 0, 1000)
	p.Skip(1, 1e12)
	require.Equal(t, sharestate.State{Next: 1e12 + 1, Pages: map[int64][]sharestate.Range{0: {{}}}}, p.TakeChange())
	require.EqualValues(t, 1000, p.NextEvent(0))
}

func TestOffsetsThatTheLogLostAreDeliveredWhenTheyAreReused(t *testing.T) {
	p := New(sharestate.State{Next: 9, Pages: map[int64][]sharestate.Range{0: {{First: 3, Last: 7}}}}, 5)
	require.Equal(t, sharestate.State{Next: 5, Pages: map[int64][]sharestate.Range{0: {{First: 3, Last: 4}}}}, p.TakeChange())
}
