package txn

import (
	"encoding/hex"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

const timeoutMs, expirationMs = 5000, 1_000_000_000

// rig drives a shard with the one transactional id "x".
type rig struct {
	t        *testing.T
	shard    *Shard
	now, ids int64
	stored   Record    // the latest record, after encoding and decoding
	decided  *Decision // whose markers are not written yet
	answers  []*Answer // by ticket
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, now: 1e12, ids: 100}
	r.restart()
	return r
}

func (r *rig) restart() {
	r.shard = NewShard(Config{MaxTimeoutMs: timeoutMs, ExpirationMs: expirationMs, NewProducerID: func() (int64, error) {
		r.ids++
		return r.ids, nil
	}})
	r.decided = nil
	r.shard.Replay(r.stored)
	r.shard.Loaded(r.now)
	r.pass(0)
}

func (r *rig) apply(out Output) {
	for _, record := range out.Records {
		var err error
		r.stored, err = Decode(record.Encode())
		require.NoError(r.t, err)
		require.Equal(r.t, record, r.stored)
	}
	for _, reply := range out.Replies {
		require.Nil(r.t, r.answers[reply.To], "answered twice")
		r.answers[reply.To] = reply.Answer.(*Answer)
	}
	for _, d := range out.Decisions {
		require.Nil(r.t, r.decided)
		r.decided = &d
	}
}

func (r *rig) pass(ms int64) {
	r.now += ms
	for out, due := r.shard.Tick(r.now); due; out, due = r.shard.Tick(r.now) {
		r.apply(out)
	}
}

func (r *rig) send(req Request) (ticket int) {
	ticket, r.answers = len(r.answers), append(r.answers, nil)
	r.apply(r.shard.Handle(r.now, coordinator.Ticket(ticket), req))
	return ticket
}

func (r *rig) writeMarkers() {
	require.NotNil(r.t, r.decided)
	r.decided = nil
	r.send(&MarkersWritten{"x"})
}

// do writes markers until the request is answered.
func (r *rig) do(req Request) *Answer {
	ticket := r.send(req)
	for r.answers[ticket] == nil {
		r.writeMarkers()
	}
	return r.answers[ticket]
}

func (r *rig) init(p Producer) *Answer { return r.do(&Init{"x", timeoutMs, p}) }

func add(p Producer) *Add {
	return &Add{ID: "x", Producer: p, Partitions: []Partition{{Topic: "t", Partition: 1}}}
}

func (r *rig) begin() Producer {
	p := r.init(NoProducer).Producer
	require.NoError(r.t, r.do(add(p)).Err)
	return p
}

func TestANewProducerAbortsAndFencesItsPredecessor(t *testing.T) {
	r := newRig(t)
	old := r.begin()
	ticket := r.send(&Init{"x", timeoutMs, NoProducer})
	require.Nil(t, r.answers[ticket])
	require.Equal(t, PrepareAbort, r.decided.State.Status)
	require.Greater(t, r.decided.State.Producer.Epoch, old.Epoch)
	r.writeMarkers()
	require.NoError(t, r.do(add(r.answers[ticket].Producer)).Err)
	for _, req := range []Request{add(old), &End{"x", old, true, true}, &End{"x", old, false, false}, &Init{"x", timeoutMs, old}} {
		require.ErrorIs(t, r.do(req).Err, ErrFenced)
	}
	require.Equal(t, Ongoing, r.stored.State.Status)
}

func TestARequestWaitsForMarkersButNotForever(t *testing.T) {
	r := newRig(t)
	ticket := r.send(add(r.do(&End{"x", r.begin(), true, true}).Producer))
	r.pass(maxWaitMs - 1)
	require.Nil(t, r.answers[ticket])
	r.pass(1)
	require.ErrorIs(t, r.answers[ticket].Err, ErrConcurrent)
}

func TestATimeoutCountsFromTheStartAcrossRestarts(t *testing.T) {
	r := newRig(t)
	r.begin()
	r.pass(timeoutMs - 1)
	r.restart()
	require.Nil(t, r.decided)
	r.pass(1)
	require.True(t, r.decided.TimedOut)
}

func TestAnIdleIDExpires(t *testing.T) {
	r := newRig(t)
	p := r.init(NoProducer).Producer
	r.pass(expirationMs)
	require.Equal(t, Record{ID: "x"}, r.stored)
	require.ErrorIs(t, r.do(add(p)).Err, ErrProducerMapping)
}

func TestInvalidRequestsChangeNothing(t *testing.T) {
	r := newRig(t)
	p := r.init(NoProducer).Producer
	before := r.stored
	for req, want := range map[Request]error{
		&Init{"x", 0, NoProducer}: ErrInvalidTimeout, &Init{"x", timeoutMs + 1, NoProducer}: ErrInvalidTimeout,
		&Init{"", 1, NoProducer}: ErrInvalidID, add(Producer{ID: 5}): ErrProducerMapping, &Describe{"y"}: ErrNotFound,
		&End{"x", p, true, true}: ErrInvalidState, &End{"x", p, false, false}: ErrInvalidState,
	} {
		require.ErrorIs(t, r.do(req).Err, want)
	}
	verify := add(p)
	verify.VerifyOnly = true
	require.ErrorIs(t, r.do(verify).PartitionError(verify.Partitions[0]), ErrNotInTransaction)
	require.Equal(t, before, r.stored)
}

func TestAnyOrderOfEndingsSurvivesRestartsAndEpochExhaustion(t *testing.T) {
	for seed := range sweep.Seeds(t, 500) {
		random, r := rand.New(rand.NewPCG(seed, 0)), newRig(t)
		coin := func() bool { return random.IntN(2) == 0 }
		r.stored = Record{"x", &State{Producer: Producer{1, lastEpoch - int16(random.IntN(5))}, PreviousID: -1, NextID: -1, UpdatedMs: r.now}}
		r.restart()
		disturb := func() {
			if decided := r.decided; coin() {
				r.restart()
				require.Equal(t, decided.Record, r.decided.Record, "the markers are written again")
			}
			if coin() {
				r.writeMarkers()
				r.restart()
			}
		}
		a := r.init(NoProducer)
		for range 8 {
			p, kind := a.Producer, random.IntN(5)
			require.NoError(t, a.Err, "seed %d", seed)
			require.True(t, p.Epoch >= 0 && p.Epoch <= lastEpoch)
			if kind > 0 {
				require.NoError(t, r.do(add(p)).Err)
			}
			switch kind {
			case 0, 1, 2:
				end := &End{"x", p, kind > 0 && coin(), kind < 2}
				a = r.do(end)
				require.Equal(t, end.Commit, r.decided.State.Status == PrepareCommit)
				require.Equal(t, end.BumpEpoch, a.Producer != p)
				disturb()
				require.Equal(t, a, r.do(end), "a retry")
				require.Error(t, r.do(&End{"x", p, !end.Commit, end.BumpEpoch}).Err)
			case 3:
				r.pass(timeoutMs)
				disturb()
				require.ErrorIs(t, r.do(&End{"x", p, true, coin()}).Err, ErrFenced)
				fallthrough
			case 4:
				a = r.init(p)
				require.Equal(t, a, r.init(p), "a retry")
			}
			if a.Producer != p {
				require.ErrorIs(t, r.do(add(p)).Err, ErrFenced)
			}
		}
	}
}

var sample = Record{"x", &State{
	Producer: Producer{1, 2}, PreviousID: -1, NextID: -1, Status: PrepareCommit, EpochBumped: true,
	Partitions: []Partition{{Topic: "t", Partition: 3}}, TimeoutMs: 4, UpdatedMs: 5, StartedMs: 6,
}}

func TestRecordsHaveKafkasLayout(t *testing.T) {
	key, value := sample.Encode()
	require.Equal(t, "0000000178", hex.EncodeToString(key))
	require.Equal(t, "0001"+"0000000000000001"+"0002"+"00000004"+"02"+"020274020000000300"+"0000000000000005"+"0000000000000006"+"0102020002",
		hex.EncodeToString(value))
	_, err := Decode(key, value[:20])
	require.ErrorIs(t, err, records.ErrMalformed)
	_, err = Decode([]byte{0, 9}, value)
	require.ErrorIs(t, err, records.ErrUnknownType)
	_, err = Decode(key, []byte{0, 2})
	require.ErrorAs(t, err, new(*records.VersionError))
}

func FuzzDecode(f *testing.F) {
	key, value := sample.Encode()
	f.Add(key, value)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if r, err := Decode(key, value); err == nil {
			again, err := Decode(r.Encode())
			require.NoError(t, err)
			require.Equal(t, r, again)
		}
	})
}
