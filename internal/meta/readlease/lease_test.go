package readlease

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
)

// laggingLog is a node's copy of the metadata, which learns of changes only when it asks for them.
type laggingLog struct {
	shared *meta.Log
	view   atomic.Pointer[meta.State]
	isCut  atomic.Bool
	reads  atomic.Int64
	// delay is how long the answer to a read travels.
	delay time.Duration
}

func (l *laggingLog) View() *meta.State        { return l.view.Load() }
func (l *laggingLog) Changes() <-chan struct{} { return nil }

func (l *laggingLog) CatchUp(ctx context.Context) error {
	l.reads.Add(1)
	if l.isCut.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	view := l.shared.View()
	<-time.After(l.delay)
	l.view.Store(view)
	return nil
}

func (l *laggingLog) WaitApplied(ctx context.Context, _ uint64) (*meta.State, error) {
	err := l.CatchUp(ctx)
	return l.View(), err
}

// pair is two nodes with leases, in virtual time. The owner makes the changes, and the reader lags.
type pair struct {
	t             *testing.T
	log           *meta.Log
	lagging       *laggingLog
	owner, reader *Lease
	readerEpoch   uint64
	asked         atomic.Int64
	// answer is what becomes of the owner's requests.
	answer func(context.Context, Announcement) bool
}

const ownerID, readerID = 1, 2

func withPair(t *testing.T, test func(*pair)) {
	synctest.Test(t, func(t *testing.T) {
		log, err := meta.Open(t.Context(), metatest.NewMemory("test").Join(), meta.Options{})
		require.NoError(t, err)
		defer func() { require.NoError(t, log.Close()) }()
		p := &pair{t: t, log: log, lagging: &laggingLog{shared: log}}
		for _, id := range []int32{ownerID, readerID} {
			p.do(meta.RegisterNode{Node: id, ExpectedEpoch: -1, Incarnation: [16]byte{byte(id)}})
			p.do(meta.AnnounceLevel{Node: id, Incarnation: [16]byte{byte(id)}, Level: meta.NewestLevel})
		}
		p.do(meta.RaiseLevel{Level: meta.LevelCluster, Nodes: []int32{ownerID, readerID}})
		ownerEpoch := p.register(ownerID)
		p.readerEpoch = p.register(readerID)
		p.lagging.view.Store(log.View())
		p.reader = New(p.lagging, readerID, nil)
		p.reader.Begin(p.readerEpoch)
		p.answer = p.reader.Confirm
		p.owner = New(log, ownerID, func(ctx context.Context, _ int32, a Announcement) bool {
			p.asked.Add(1)
			return p.answer(ctx, a)
		})
		p.owner.Begin(ownerEpoch)
		<-time.After(expiryWait) // virtual time
		require.NoError(t, p.owner.Check(t.Context()))
		require.NoError(t, p.reader.Check(t.Context()))
		test(p)
	})
}

func (p *pair) do(command meta.Command) meta.Result {
	result, err := p.log.Do(p.t.Context(), command)
	require.NoError(p.t, err)
	return result
}

func (p *pair) register(id int32) uint64 {
	return p.do(meta.RegisterBroker{NodeEpoch: 1, Broker: meta.Broker{ID: id, Kafka: []string{"node:9092"}}}).ID
}

func (p *pair) setReader(state meta.BrokerState) {
	p.do(meta.SetBrokerState{Node: readerID, Epoch: p.readerEpoch, State: state})
}

// change announces a change, and returns how long that took.
func (p *pair) change() time.Duration {
	p.do(meta.PutKv{Key: "changed", Value: []byte("yes")})
	began := time.Now()
	p.owner.Announce()
	return time.Since(began)
}

func (p *pair) requireReaderIsCurrent() {
	require.NoError(p.t, p.reader.Check(p.t.Context()))
	require.Equal(p.t, p.log.View().Index(), p.lagging.View().Index())
}

func refuse(context.Context, Announcement) bool { return false }

func TestANodeWithALeaseAsksNobody(t *testing.T) {
	withPair(t, func(p *pair) {
		before := p.lagging.reads.Load()
		<-time.After(leaseTime - time.Millisecond)
		require.NoError(p.t, p.reader.Check(p.t.Context()))
		require.Equal(p.t, before, p.lagging.reads.Load())
	})
}

func TestAConfirmedAnnouncementWaitsForNoLeaseAndIsShared(t *testing.T) {
	withPair(t, func(p *pair) {
		require.Zero(p.t, p.change())
		p.requireReaderIsCurrent()
		p.do(meta.PutKv{Key: "again", Value: []byte("yes")})
		var all sync.WaitGroup
		for range 100 {
			all.Go(p.owner.Announce)
		}
		all.Wait()
		require.EqualValues(p.t, 2, p.asked.Load())
	})
}

func TestANodeThatMissedAnAnnouncementRefusesReads(t *testing.T) {
	for name, event := range map[string]func(*pair){
		"it is still active":                func(*pair) {},
		"it was fenced":                     func(p *pair) { p.setReader(meta.BrokerFenced) },
		"it was replaced":                   func(p *pair) { p.setReader(meta.BrokerStopped) },
		"its connection is refused at once": func(p *pair) { p.answer = refuse },
		"another process answers at its address": func(p *pair) {
			other := New(p.log, readerID, nil)
			other.Begin(p.readerEpoch + 1)
			p.answer = other.Confirm
		},
		"a process that has yet to register answers": func(p *pair) { p.answer = New(p.log, readerID, nil).Confirm },
		"its successor has registered and confirms": func(p *pair) {
			p.setReader(meta.BrokerStopped)
			successor := New(p.log, readerID, nil)
			successor.Begin(p.register(readerID))
			p.answer = successor.Confirm
		},
		"it was removed": func(p *pair) {
			p.setReader(meta.BrokerFenced)
			p.do(meta.UnregisterBroker{Node: readerID})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(p *pair) {
				p.lagging.isCut.Store(true)
				event(p)
				p.change()
				require.ErrorIs(p.t, p.reader.Check(p.t.Context()), ErrExpired)
				p.lagging.isCut.Store(false)
				p.requireReaderIsCurrent()
			})
		})
	}
}

func TestANodeThatKnowsItIsFencedHasNoLease(t *testing.T) {
	withPair(t, func(p *pair) {
		p.setReader(meta.BrokerFenced)
		p.change()
		p.requireReaderIsCurrent()
		require.Zero(p.t, p.change(), "a failed node is waited for once")
		p.requireReaderIsCurrent()
	})
}

func TestNobodyWaitsForANodeThatStopsInOrder(t *testing.T) {
	withPair(t, func(p *pair) {
		p.reader.End()
		p.setReader(meta.BrokerStopping)
		require.Zero(p.t, p.change())
		p.requireReaderIsCurrent()
	})
}

func TestALeaseLastsFromTheStartOfItsRead(t *testing.T) {
	withPair(t, func(p *pair) {
		<-time.After(leaseTime)
		p.lagging.delay = leaseTime / 2
		p.answer = refuse
		checked := make(chan error, 1)
		go func() { checked <- p.reader.Check(p.t.Context()) }()
		synctest.Wait() // the answer is on its way, without the change
		p.change()
		require.NoError(p.t, <-checked)
		p.requireReaderIsCurrent()
	})
}

func TestANodeThatCannotApplyAChangeDoesNotConfirmIt(t *testing.T) {
	withPair(t, func(p *pair) {
		p.do(meta.PutKv{Key: "changed"})
		announcement := Announcement{Index: p.log.View().Index(), Epoch: p.readerEpoch}
		p.lagging.isCut.Store(true)
		require.False(p.t, p.reader.Confirm(p.t.Context(), announcement))
		p.lagging.isCut.Store(false)
		require.True(p.t, p.reader.Confirm(p.t.Context(), announcement))
	})
}

func TestAChangeDuringAnAnnouncementGetsItsOwn(t *testing.T) {
	withPair(t, func(p *pair) {
		p.lagging.delay = time.Millisecond
		go p.change()
		synctest.Wait()
		p.change()
		p.requireReaderIsCurrent()
	})
}

func TestALeaseIsWaitedOutAlsoIfItsClockIsATenthSlower(t *testing.T) {
	require.LessOrEqual(t, leaseTime, expiryWait*9/10)
}
