package ingest

import (
	"context"
	"net"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Options configure [New].
type Options struct {
	tablejob.Env
	Schemas  schema.Source
	Rebuilds *rebuild.Service
	// SaveCatalog returns once the object store's copy of the metadata has everything that this node has applied.
	SaveCatalog func(context.Context) error
	// TopicConfig returns the settings of a topic that has some of its own.
	TopicConfig func(name string, own map[string]string) (topicconfig.Config, error)
	// DialKafka connects to the Kafka listener of this cluster that has the address, or else to this node, with the rights of a node.
	DialKafka func(ctx context.Context, address string) (net.Conn, error)
	// MirrorLag returns how many records of a topic a mirror has yet to copy, or why that is not known.
	MirrorLag func(ctx context.Context, topic meta.TopicID, name string) (int64, error)
	// Originals learns which tables an errors table belongs to.
	Originals *auth.Originals
	// MemoryBytes bounds the records that all ingestions of the node have read and not stored yet. Their rows take about as much again.
	MemoryBytes int64
}

// Service creates, changes and describes the ingestions of a cluster, and holds the other parts. All are safe for concurrent use.
// The caller's session comes from the context, and tableservice.KindOf classifies errors.
type Service struct {
	Host    *Host
	Waits   *Waits
	Reads   *Reads
	Refills *Refills
	Purges  *Purges

	o            *Options
	definitions  *definitions
	errorsTables *errorsTables
	progresses   *progresses
	checker      *checker
	starter      *starter
	lifecycle    *jobs.Lifecycle[*definition, *protocol.Ingestion]
}

// New returns a service that runs nothing until [Host.Jobs] are reconciled. Each part calls only those that are made before it.
func New(options Options) *Service {
	o := &options
	o.MemoryBytes = max(o.MemoryBytes, 4*readReservation)
	s := &Service{o: o, definitions: &definitions{o: o}, progresses: &progresses{o: o}}
	s.errorsTables = &errorsTables{o: o, definitions: s.definitions}
	s.checker = &checker{o: o, definitions: s.definitions, errorsTables: s.errorsTables}
	s.starter = &starter{o: o, definitions: s.definitions, errorsTables: s.errorsTables, progresses: s.progresses, checker: s.checker}
	s.Host = &Host{o: o, definitions: s.definitions, errorsTables: s.errorsTables, progresses: s.progresses, starter: s.starter}
	s.Host.memory = semaphore.NewWeighted(o.MemoryBytes)
	s.Host.workers = s.Host.newRunner()
	s.Waits = &Waits{o: o, definitions: s.definitions, errorsTables: s.errorsTables, progresses: s.progresses, host: s.Host}
	s.Reads = &Reads{o: o, definitions: s.definitions, progresses: s.progresses, host: s.Host, searches: newRestSearches(o)}
	s.Refills = &Refills{o: o, definitions: s.definitions, errorsTables: s.errorsTables, progresses: s.progresses, checker: s.checker, host: s.Host}
	s.Purges = &Purges{o: o, definitions: s.definitions, errorsTables: s.errorsTables, waits: s.Waits}
	s.lifecycle = s.newLifecycle()
	if o.Tables != nil { // tests of single parts have neither that nor rebuilds
		o.Rebuilds.AddFiller(rebuild.Ingestion, s.Refills)
		o.Originals.Add(s.errorsTables.tablesOf)
		hooks := o.Tables.Hooks
		hooks.Feeders.Add(s.Reads.Feeds)
		hooks.BeforeColumnRemoval.Add(s.Waits.AwaitSavedProgress)
		hooks.BeforeDrop.Add(s.sealChangelog)
		hooks.EraseErrors.Add(s.Purges.EraseLastErrors)
		hooks.Copies.Add(s.Purges.Copies)
	}
	return s
}
