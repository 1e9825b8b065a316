// Package tableservice is what can be done with tables, whatever the protocol: it resolves names and checks rights,
// plans reads, scans, looks up keys and writes. It forwards work to the nodes that lead the buckets, and shows topics as
// read-only tables. Requests and results are the plain structs of package protocol.
//
// The caller's session comes from the context; without one, everything is allowed. [KindOf] classifies errors.
package tableservice

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/logstats"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
)

// CallTimeout bounds a change of the catalog that a write makes.
const CallTimeout = time.Minute

// Options configure [New].
type Options struct {
	NodeID  int32
	Meta    *meta.Log
	Catalog *tablecatalog.Catalog
	Tablets *tablethost.Host
	// Topics may be nil.
	Topics Topics
	// LastConsumed returns when a Kafka client last asked for a bucket's changelog topic, and last read changes. It may be nil.
	LastConsumed func(meta.BucketID) (asked, read time.Time)
	// IsSourceDropped reports whether the table with a name is the copy of one that no longer exists. It may be nil.
	IsSourceDropped func(view *meta.State, name string) bool
	// Lake may be nil.
	Lake Lake
	// NewWriterID draws from the allocator of Kafka producer ids.
	NewWriterID func(context.Context) (int64, error)
	// Advertised is this node's HOST:PORT; if empty, clients keep the address that they used.
	Advertised string
	// Address returns the address of another node, or "" if it has none or is dead. Peers connects to it.
	Address func(node int32) string
	Peers   Peers

	// DisableAutoCreate makes a write to an unknown table fail.
	DisableAutoCreate bool
	// CheckSpace, if set, refuses writes to a store that shares a nearly full disk.
	CheckSpace func() error
	// Pool is what lookups draw on. It may be nil.
	Pool *budget.Pool
	// LookupBytes bounds the results of the large lookups in tables. Those in single buckets get as much again, and so do the
	// changed keys of reads at offsets.
	LookupBytes int64
	Now         func() time.Time
	// Statistics let filters skip ranges of logs. Without MemoryBytes there are none.
	Statistics logstats.Options
	// Log gets a line for each action that can lose data. It may be nil.
	Log *slog.Logger
}

// Service is safe for concurrent use.
type Service struct {
	o    Options
	life context.Context // ends with Stop
	stop context.CancelFunc
	// A lookup in a table holds memory while other nodes look in their buckets. With one workspace, two nodes could deadlock.
	tableLookups, bucketLookups *kvtablet.Workspace
	gatheredBytes               atomic.Int64 // that writers hold back
	scansAhead                  atomic.Int64 // that may hold rows which they have decoded ahead
	followers                   followers
	purges                      runningPurges
	writes                      activeWrites
	statistics                  *logstats.Cache    // may be nil
	checkRename                 RenameCheck        // likewise
	captureOffsets              CaptureOffsetsFunc // likewise
	views                       Views              // likewise
	undoBytes                   atomic.Int64       // of the keys that reads at offsets hold

	eraseRebuilds func(context.Context, meta.TableID) error  // may be nil
	beforeRemoval func(context.Context, *tablecatalog.Table) // likewise
}

// New returns the table service of a node.
func New(o Options) *Service {
	s := &Service{
		o:             o,
		tableLookups:  kvtablet.NewWorkspace(o.Pool.NewBudget(o.LookupBytes), smallLookupBytes),
		bucketLookups: kvtablet.NewWorkspace(o.Pool.NewBudget(o.LookupBytes), smallLookupBytes),
	}
	s.life, s.stop = context.WithCancel(context.Background())
	if o.Statistics.MemoryBytes > 0 {
		s.statistics = logstats.New(statisticsLogs{s}, o.Statistics)
	}
	return s
}

// Close stops the service and saves its statistics. Call it once, after the last call and before the tablets close.
func (s *Service) Close() {
	s.Stop()
	if s.statistics != nil {
		s.statistics.Close()
	}
}

// Stop ends tails and waits for a leader with [ErrShutdown]. Other calls go on. It may be repeated.
func (s *Service) Stop() { s.stop() }

// UntilStopped returns a context for waits that have no natural end. Stop cancels it with [ErrShutdown].
func (s *Service) UntilStopped(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.life, func() { cancel(ErrShutdown) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}
