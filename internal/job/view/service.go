package view

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Options configure [New].
type Options struct {
	tablejob.Env
	Rebuilds *rebuild.Service
	Captures Captures
	// SQL is the workers, or nil if they are off. Long rounds take half of them, so that queries find the others free.
	SQL *sqlpool.Pool
	// UnfinishedName returns a temporary name for a new table, under which a restart of this node drops it.
	UnfinishedName func(name string) string
}

// Captures are the jobs that fill tables from PostgreSQL.
type Captures interface {
	// FillerOf returns the name of the one that fills a table, or "".
	FillerOf(*tablecatalog.Table) (string, error)
	// Feeds is a [tableservice.Feeder].
	Feeds(*meta.State, *tablecatalog.Table) []tableservice.Feed
	// Offsets is a [tableservice.CaptureOffsetsFunc].
	Offsets(ctx context.Context, tables []*tablecatalog.Table, isForwarded bool) (tableservice.CaptureOffsets, error)
}

// Service creates, changes and describes the views of a cluster, and holds the other parts. All are safe for concurrent use. The
// caller's session comes from the context, and tableservice.KindOf classifies errors.
type Service struct {
	Refills    *Refills
	Host       *Host
	Reads      *Reads
	Dependents *Dependents
	Relations  *Relations
	verifier   *Verifier

	o           *Options
	definitions *definitions
	observer    *observer
	sql         *sqlWorkers
	waits       *waits
	lifecycle   *jobs.Lifecycle[editedView, *protocol.View]
}

// New returns a service that runs nothing until [Host.Jobs] are reconciled, and adds its hooks to the table service. Each part calls only
// those that are made before it.
func New(options Options) *Service {
	o := &options
	s := &Service{o: o, definitions: &definitions{o: o}, observer: &observer{o: o}}
	s.sql = &sqlWorkers{o: o, definitions: s.definitions, pool: o.SQL, slots: &slots{ordinary: 1}}
	if o.SQL != nil {
		s.sql.slots.ordinary = max(o.SQL.Workers()/2, 1)
	}
	s.Refills = &Refills{o: o, definitions: s.definitions, observer: s.observer}
	s.Host = &Host{o: o, definitions: s.definitions, observer: s.observer, sql: s.sql, refills: s.Refills}
	s.Host.workers = s.Host.newRunner()
	s.waits = &waits{o: o, definitions: s.definitions, observer: s.observer, host: s.Host}
	s.Reads = &Reads{o: o, definitions: s.definitions, observer: s.observer, host: s.Host}
	s.Dependents = &Dependents{o: o, definitions: s.definitions, observer: s.observer, waits: s.waits, positions: NewPositions(o.Meta)}
	s.Relations = &Relations{o: o, definitions: s.definitions, observer: s.observer, sql: s.sql, waits: s.waits, dependents: s.Dependents}
	s.verifier = &Verifier{o: o, definitions: s.definitions, observer: s.observer, sql: s.sql, waits: s.waits}
	s.lifecycle = s.newLifecycle()
	o.Rebuilds.AddFiller(rebuild.View, s.Refills)
	o.Rebuilds.SetDifferenceReader(s.Refills.differenceNeeds)
	hooks := o.Tables.Hooks
	hooks.Feeders.Add(s.Reads.Feeds)
	hooks.Views.Add(s.Dependents)
	hooks.CaptureOffsets.Add(s.Reads.Offsets)
	hooks.BeforePartitionDrop.Add(s.Dependents.BeforePartitionDrop)
	return s
}

func invalid(format string, args ...any) error {
	return tableservice.Errorf(tableservice.Invalid, format, args...)
}
