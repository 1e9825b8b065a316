// Package sharefetch serves share groups at the leaders of partitions: it keeps share sessions, hands out records from logs, and
// makes acknowledgements durable at the group's coordinator.
package sharefetch

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// Settings are the settings in force for a group.
type Settings struct {
	sharepartition.Limits
	Isolation partition.Isolation
	// StartAt is where a group without a position starts: partition.Earliest, partition.Latest or a time in ms since 1970.
	StartAt     int64
	DeadLetters DeadLetterSettings
}

// Coordinator reaches the coordinator of a group, on whichever node it is. All methods are safe for concurrent use.
type Coordinator interface {
	// LoadShare returns the state of a share-partition and the token to store changes with. It fences all earlier tokens.
	LoadShare(ctx context.Context, group string, id assignor.Partition, leaderEpoch int32) (sharestate.State, int32, error)
	// StoreShare returns nil when a change is durable. After an error the change may still be applied, until the next load.
	StoreShare(ctx context.Context, group string, id assignor.Partition, token int32, change sharestate.State) error
	// CheckLeader begins to check that no other node has taken a log over. It does not block. wait returns nil if none had done so
	// before the call, and is nil outside a cluster. It may call store, which fails once a later leader has loaded the state.
	CheckLeader(log *partition.Log, epoch int32, store func() *Commit) (wait func(context.Context) error)
	// ShareSettings does not block.
	ShareSettings(group string) Settings
}

// Options configure a [Manager].
type Options struct {
	Coordinator Coordinator
	// Now says which records are due. Locks end by the monotonic reading of Machine.
	Now, Machine func() time.Time
	Log          *slog.Logger
	// Exhausted is told how many records were given up at the delivery limit.
	Exhausted func(records int64)
	// StoreDeadLetters returns the ranges of those first letters that it has made durable: some, unless it fails.
	StoreDeadLetters func(context.Context, DeadLetters) ([]sharestate.Range, error)
}

// Manager holds the share sessions of a node. It is safe for concurrent use. Locks are taken in the order session, manager, queue.
type Manager struct {
	o        Options
	began    time.Time
	life     context.Context
	end      context.CancelFunc
	running  sync.WaitGroup
	stopping atomic.Bool

	mu       sync.Mutex
	sessions map[sessionKey]*Session
	queues   map[queueKey]*queue
}

type sessionKey struct{ group, member string }

type queueKey struct {
	group string
	id    assignor.Partition
}

// New returns a manager, which the caller closes.
func New(o Options) *Manager {
	m := &Manager{o: o, began: o.Machine(), sessions: map[sessionKey]*Session{}, queues: map[queueKey]*queue{}}
	m.life, m.end = context.WithCancel(context.Background())
	return m
}

// Stopping says that the server is about to close its connections. Deliveries that end for that reason are not counted.
func (m *Manager) Stopping() { m.stopping.Store(true) }

// Close stops all work. No request may be in progress or follow. Every acknowledgement that was confirmed is durable already.
func (m *Manager) Close(context.Context) error {
	m.end()
	m.running.Wait()
	return nil
}

// now is the clock of locks, which a step of the wall clock does not move.
func (m *Manager) now() int64 { return max(m.o.Machine().Sub(m.began).Milliseconds(), 0) }

// attach returns the queue of a group on a log, and starts it if there is none. The caller detaches from it.
func (m *Manager) attach(key queueKey, log *partition.Log, settings Settings) (*queue, *Commit) {
	m.mu.Lock()
	defer m.mu.Unlock()
	q := m.queues[key]
	if q != nil && q.serves(log) {
		if verified := q.attach(); verified != nil {
			return q, verified
		}
	}
	if q != nil {
		q.stop(partition.ErrNotLeader)
	}
	q = newQueue(m, key, log)
	m.queues[key] = q
	verified := q.attach()
	m.running.Go(func() {
		q.run(settings)
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.queues[key] == q {
			delete(m.queues, key)
		}
	})
	return q, verified
}
