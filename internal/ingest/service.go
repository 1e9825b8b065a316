package ingest

import (
	"context"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/placement/jobs"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/schema"
	"github.com/tidemark-io/tidemark/internal/table/rebuild"
	"github.com/tidemark-io/tidemark/internal/table/tablejob"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/topicconfig"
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
	// MemoryBytes bounds the records that all ingestions of the node have read and not stored yet. Their rows take about as much again.
	MemoryBytes int64
}

// Service manages the ingestions of a cluster and runs those of one node. It is safe for concurrent use. The caller's session
// comes from the context, and tableservice.KindOf classifies errors.
type Service struct {
	o        Options
	memory   *semaphore.Weighted
	workers  *jobs.Runner[string, *worker]
	indexes  indexCache
	searches *restSearches
	// tracking maps the name of an ingestion to the *worker that has loaded its progress and has yet to save it for the last time.
	tracking sync.Map
}

// transientTime is how long a failure that says nothing about the ingestion, such as a change of leader, lasts before it is reported.
const transientTime = 10 * time.Second

// New returns a service that runs nothing until [Service.Jobs] are reconciled.
func New(o Options) *Service {
	o.MemoryBytes = max(o.MemoryBytes, 4*readReservation)
	s := &Service{o: o, memory: semaphore.NewWeighted(o.MemoryBytes), searches: newRestSearches()}
	s.workers = jobs.NewRunner(o.NodeID, supervisor.Options{
		Clock:        supervisor.Clock{Now: o.Now},
		Log:          o.Log,
		Backoff:      backoff.Policy{Min: 50 * time.Millisecond, Max: 3 * time.Second},
		Transient:    tablejob.IsTransient,
		TransientFor: transientTime,
	}, jobs.Kind[string, *worker]{
		Name: "ingestion", Assign: s.assign, AssignChanged: s.assignChanged, Start: s.start,
		Describe: s.describeJob, Observe: (*worker).status, Measure: s.measureJob,
	})
	return s
}
