package tableservice

import (
	"context"
	"log/slog"
	"time"
	"weak"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/readlease"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CallTimeout bounds a change of the catalog that a write makes.
const CallTimeout = time.Minute

// Options configure [New].
type Options struct {
	NodeID  int32
	Meta    *meta.Log
	Catalog *tablecatalog.Catalog
	Tablets *tablethost.Host
	// ReadLease is nil outside a cluster.
	ReadLease *readlease.Lease
	// Topics may be nil.
	Topics Topics
	// IsSourceDropped reports whether the table with a name is the copy of one that no longer exists. It may be nil.
	IsSourceDropped func(view *meta.State, name string) bool
	// NewLake makes the lakes, whose rounds reach the leaders of buckets through the service. [New] calls it once. It may be nil.
	NewLake func(*Buckets) Lake
	// NewWriterID draws from the allocator of Kafka producer ids.
	NewWriterID func(context.Context) (int64, error)
	// Advertised is this node's HOST:PORT; if empty, clients keep the address that they used.
	Advertised string
	// Address returns the address of another node, or "" if it has none or is dead. Peers connects to it.
	Address func(node int32) string
	Peers   Peers

	// DisableAutoCreate makes a write to an unknown table fail.
	DisableAutoCreate bool
	// CheckSpace, if set, refuses writes to a store that shares a nearly full disk. It gets the bytes that are written now, and
	// those that will follow.
	CheckSpace func(bytes, later int64) error
	// Admit, if set, refuses about that many bytes of rows for one table.
	Admit func(table meta.TableID, bytes int) error
	// Pool is what lookups draw on. It may be nil.
	Pool *budget.Pool
	// LookupBytes bounds the results of the large lookups in tables. Those in single buckets get as much again, and so do the
	// changed keys of reads at offsets.
	LookupBytes int64
	// LargeRowsBytes bounds the large batches that clients are reading, and half as much those that they read from other nodes. 0 is no bound.
	LargeRowsBytes int64
	// Parsing bounds the memory in which long filters and queries are parsed. It may be nil.
	Parsing *budget.Budget
	Now     func() time.Time
	// Statistics let filters skip ranges of logs. Without MemoryBytes there are none.
	Statistics logstats.Options
	// Log gets a line for each action that can lose data. It may be nil.
	Log *slog.Logger
}

// Views are the jobs that keep tables equal to queries over other tables.
type Views interface {
	// CheckUnused fails if a materialized view reads the table or plain view with a name.
	CheckUnused(ctx context.Context, name string) error
	// Readers returns the names of the views of both kinds that read a name, also through other views. Each comes before its sources.
	Readers(name string) ([]string, error)
	// Query returns that of the view with an id, or "" if the table is no view.
	Query(meta.TableID) string
	// Purge brings the views that read a table up to date, and purges them. It returns Left and Notes.
	Purge(context.Context, *tablecatalog.Table) (protocol.Purge, error)
	// NeedsReplaced reports whether a view would lose its totals of expired rows without a table that a rebuild has replaced.
	NeedsReplaced(meta.TableID) bool
	// Repaired says that the rows of a table may have changed without a trace in its changelog.
	Repaired(context.Context, *tablecatalog.Table) error
}

// Service holds the parts, which are safe for concurrent use. Each calls only those above it.
type Service struct {
	Hooks *Hooks

	Access    *Access
	Nodes     *Nodes
	Catalog   *Catalog
	Filters   *Filters
	Feeds     *Feeds
	Buckets   *Buckets
	Followers *Followers
	Scans     *Scans
	Plans     *Plans
	Lookups   *Lookups
	Writes    *Writes
	DDL       *DDL
	Lakes     *Lakes
	Purges    *Purges
}

// New returns the table service of a node.
func New(o Options) *Service {
	hooks := new(Hooks)
	life, stop := context.WithCancel(context.Background())
	nodes := &Nodes{
		meta: o.Meta, catalog: o.Catalog, tablets: o.Tablets, topics: o.Topics, lease: o.ReadLease,
		nodeID: o.NodeID, advertised: o.Advertised, address: o.Address, peers: o.Peers, life: life, stop: stop,
	}
	access := &Access{meta: o.Meta, catalog: o.Catalog, lease: o.ReadLease, nodes: nodes, log: o.Log}
	s := &Service{Hooks: hooks, Access: access, Nodes: nodes}
	s.Catalog = &Catalog{
		access: access, nodes: nodes, meta: o.Meta, catalog: o.Catalog, tablets: o.Tablets, topics: o.Topics, isSourceDropped: o.IsSourceDropped,
		hooks: hooks,
	}
	s.Filters = &Filters{parsing: o.Parsing, now: o.Now, inUse: map[string][]weak.Pointer[compiledFilter]{}}
	s.Feeds = &Feeds{access: access, filters: s.Filters, hooks: hooks, meta: o.Meta, catalog: o.Catalog}
	s.Buckets = &Buckets{access: access, nodes: nodes, meta: o.Meta, tablets: o.Tablets, topics: o.Topics, now: o.Now}
	var lake Lake
	if o.NewLake != nil {
		lake = o.NewLake(s.Buckets)
	}
	s.Buckets.lake = lake
	if o.Statistics.MemoryBytes > 0 {
		s.Buckets.statistics = logstats.New(statisticsLogs{buckets: s.Buckets, catalog: o.Catalog}, o.Statistics)
	}
	s.Followers = &Followers{access: access, nodes: nodes, tablets: o.Tablets, hooks: hooks, byBucket: map[meta.BucketID]map[*follower]bool{}}
	s.Scans = &Scans{
		access: access, nodes: nodes, buckets: s.Buckets, filters: s.Filters, followers: s.Followers,
		catalog: o.Catalog, tablets: o.Tablets, topics: o.Topics, now: o.Now, maxUndoBytes: o.LookupBytes, log: o.Log,
		largeRows: newLargeRows(o.LargeRowsBytes), forwardedRows: newLargeRows(o.LargeRowsBytes / 2),
	}
	o.Pool.Count(func() int64 { return s.Scans.largeRows.heldBytes() + s.Scans.forwardedRows.heldBytes() })
	s.Plans = &Plans{
		access: access, nodes: nodes, listing: s.Catalog, buckets: s.Buckets, scans: s.Scans, meta: o.Meta, catalog: o.Catalog, tablets: o.Tablets, now: o.Now,
		filters: s.Filters, feeds: s.Feeds, hooks: hooks,
	}
	s.Lookups = &Lookups{
		access: access, nodes: nodes, buckets: s.Buckets, feeds: s.Feeds, catalog: o.Catalog, tablets: o.Tablets,
		tableLookups:  kvtablet.NewWorkspace(o.Pool.NewBudget(o.LookupBytes), smallLookupBytes),
		bucketLookups: kvtablet.NewWorkspace(o.Pool.NewBudget(o.LookupBytes), smallLookupBytes),
	}
	s.Writes = &Writes{
		access: access, nodes: nodes, meta: o.Meta, catalog: o.Catalog, tablets: o.Tablets, lake: lake, statistics: s.Buckets.statistics,
		newWriterID: o.NewWriterID, spaceError: o.CheckSpace, admit: o.Admit, disableAutoCreate: o.DisableAutoCreate, active: map[meta.TableID]int{},
		hooks: hooks,
	}
	s.DDL = &DDL{
		access: access, nodes: nodes, buckets: s.Buckets, listing: s.Catalog, scans: s.Scans, followers: s.Followers, catalog: o.Catalog, lake: lake,
		feeds: s.Feeds, hooks: hooks,
	}
	s.Lakes = &Lakes{access: access, nodes: nodes, plans: s.Plans, meta: o.Meta, catalog: o.Catalog, tablets: o.Tablets, lake: lake, hooks: hooks}
	s.Purges = &Purges{
		access: access, nodes: nodes, buckets: s.Buckets, lakes: s.Lakes, meta: o.Meta, catalog: o.Catalog, tablets: o.Tablets, lake: lake,
		ddl: s.DDL, hooks: hooks, statistics: s.Buckets.statistics, progress: map[*purge]*protocol.PurgeProgress{},
	}
	return s
}

// Close stops the service and saves its statistics. Call it once, after the last call and before the tablets close.
func (s *Service) Close() {
	s.Stop()
	if s.Buckets.statistics != nil {
		s.Buckets.statistics.Close()
	}
}

// Stop ends tails and waits for a leader with [ErrShutdown]. Other calls go on. It may be repeated.
func (s *Service) Stop() { s.Nodes.stop() }
