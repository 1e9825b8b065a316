package node

import (
	"context"
	"fmt"
	"net"

	"github.com/tidemark-io/tidemark/internal/job/capture"
	"github.com/tidemark-io/tidemark/internal/job/holds"
	"github.com/tidemark-io/tidemark/internal/job/ingest"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/lake/lakehost"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/topicmove"
	"github.com/tidemark-io/tidemark/internal/job/view"
	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/listener/broker/smallbatch"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/tokens"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/cluster/peer"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
	"github.com/tidemark-io/tidemark/internal/service/registry"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/objecttopic"
	"github.com/tidemark-io/tidemark/internal/service/topic/relay"
	"github.com/tidemark-io/tidemark/internal/service/topic/tier"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicadmin"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

// openStages opens the stages in order, until one fails or ctx ends. Each embeds the one before it, so its code can reach only what
// is open already. After an error the caller stops base with member, which is nil unless the node has entered a cluster.
func openStages(ctx context.Context, base *baseStage) (n *listenerStage, member *cluster.Member, err error) {
	admin, err := openAdminStage(ctx, base)
	if err != nil {
		return nil, nil, err
	}
	metadata, err := openMetaStage(ctx, admin)
	if err == nil {
		n, err = openDataStages(ctx, metadata)
	}
	return n, metadata.cluster, err
}

func openDataStages(ctx context.Context, metadata *metaStage) (*listenerStage, error) {
	storage, err := openStorageStage(ctx, metadata)
	if err != nil {
		return nil, err
	}
	partitions, err := openPartitionStage(ctx, storage)
	if err != nil {
		return nil, err
	}
	tables, err := openTableStage(ctx, partitions)
	if err != nil {
		return nil, err
	}
	topics, err := openTopicStage(ctx, tables)
	if err != nil {
		return nil, err
	}
	return openListenerStage(ctx, newJobStage(topics))
}

// step is a part of a stage. Its name is the phase that /readyz shows.
type step struct {
	name string
	run  func(ctx context.Context) error
}

// runSteps runs steps in order, until one fails or ctx ends.
func (n *baseStage) runSteps(ctx context.Context, steps []step) error {
	for _, step := range steps {
		if err := ctx.Err(); err != nil {
			return context.Cause(ctx)
		}
		n.status.Enter(step.name, 0)
		under, done := n.env.Traces.Work(ctx, step.name)
		err := step.run(under)
		done(err)
		if err != nil {
			return fmt.Errorf("node: %s: %w", step.name, err)
		}
	}
	return nil
}

// adminStage has locked the data directory, and answers health checks.
type adminStage struct {
	*baseStage
	transport      *security.Transport
	securityEvents security.Events
	data           *datadir.Dir

	// Nil without an HTTP listener.
	http         *admin.Server
	httpAddr     net.Addr
	httpEndpoint *security.Endpoint
}

func openAdminStage(ctx context.Context, before *baseStage) (*adminStage, error) {
	n := &adminStage{baseStage: before}
	return n, n.runSteps(ctx, []step{
		{"reading certificates", n.openTransport},
		{"opening the data directory", n.openData},
		{"opening the HTTP listener", n.openAdmin},
	})
}

// metaStage is registered in the metadata log, and follows it.
type metaStage struct {
	*adminStage
	meta        *meta.Log
	clusterID   string
	clustered   bool // partitions and buckets are placed by the controller
	member      *meta.Member
	producerIDs *metastore.ProducerIDs
	security    *security.Service
	httpGate    *security.Gate // nil without an HTTP listener
	peers       *peer.Client
	cluster     *cluster.Member // nil unless clustered
	reconciler  *reconcile.Reconciler
}

func openMetaStage(ctx context.Context, before *adminStage) (*metaStage, error) {
	n := &metaStage{adminStage: before}
	return n, n.runSteps(ctx, []step{
		{"opening the metadata log", n.openMeta},
		{"loading users and ACLs", n.followSecurity},
		{"opening the HTTP listener to logins", n.openHTTPLogins},
	})
}

// storageStage has the object store, and the buckets on it.
type storageStage struct {
	*metaStage
	streams   *streamhost.Host
	schemas   *registry.Registry
	tables    *tablecatalog.Catalog
	lakeCache *lakehost.Cache
	tablets   *tablethost.Host

	isStoreOnDisk bool // of the data directory
}

func openStorageStage(ctx context.Context, before *metaStage) (*storageStage, error) {
	n := &storageStage{metaStage: before}
	return n, n.runSteps(ctx, []step{
		{"opening the object store", n.openStreams},
		{"comparing clocks", n.startClock},
		{"opening the schema registry", n.openSchemas},
		{"opening tables", n.openTables},
	})
}

// partitionStage has recovered the logs on disk.
type partitionStage struct {
	*storageStage
	inventory     *hosting.Inventory
	tier          *tier.Manager
	backlogs      *holds.Guard
	partitions    *hosting.Set
	partitionLoop *reconcile.Loop
	topics        *topicadmin.Admin
}

func openPartitionStage(ctx context.Context, before *storageStage) (*partitionStage, error) {
	n := &partitionStage{storageStage: before, inventory: hosting.NewInventory(before.data, before.config.DiskReserve)}
	return n, n.runSteps(ctx, []step{
		{"opening tiered storage", n.openTier},
		{"opening partitions", n.openPartitions},
		{"starting tiered storage", n.startTier},
	})
}

// tableStage has the table service, and the addresses that it and the topics tell clients of. No client is accepted yet.
type tableStage struct {
	*partitionStage
	kafkaSockets     []net.Listener
	kafka            kafkaListeners
	flightSocket     net.Listener // nil without a Flight listener
	flightAddr       net.Addr     // likewise
	flightAdvertised string

	flightPeers  *flightserver.Peers
	tableService *tableservice.Service
	lakes        *lakehost.Host
}

func openTableStage(ctx context.Context, before *partitionStage) (*tableStage, error) {
	n := &tableStage{partitionStage: before}
	return n, n.runSteps(ctx, []step{
		{"opening the Kafka listeners", n.bindKafka},
		{"opening the Flight listener", n.bindFlight},
		{"opening the table service", n.openTableService},
	})
}

// topicStage has the topics of both storages, and their coordinators.
type topicStage struct {
	*tableStage
	objectTopics *objecttopic.Host
	relay        *relay.Relay
	moves        *topicmove.Host
	groups       *grouphost.Host
	txns         *grouphost.TxnHost
}

func openTopicStage(ctx context.Context, before *tableStage) (*topicStage, error) {
	n := &topicStage{tableStage: before}
	return n, n.runSteps(ctx, []step{
		{"opening object topics", n.openObjectTopics},
		{"resuming moves of topics", n.startMoves},
		{"starting the log cleaner", n.startCleaner},
		{"starting the group coordinator", n.openGroups},
		{"starting the transaction coordinator", n.openTransactions},
	})
}

// jobStage has the jobs and SQL. Jobs use the Kafka listener as its clients do, so they are only made here, and the next stage runs them.
type jobStage struct {
	*topicStage
	mirrors    mirrors
	rebuilds   *rebuild.Service
	ingestions *ingest.Service
	captures   *capture.Service
	views      *view.Service
	jobs       *jobs.Lister

	sqlWorkers *sqlpool.Pool // nil if they are off
	sql        *sqlserver.Server
	remoteSQL  *sqlserver.Server // for HTTP requests from other machines
}

func newJobStage(before *topicStage) *jobStage {
	n := &jobStage{topicStage: before}
	n.newMirrors()
	n.newTableJobs()
	n.listJobs()
	return n
}

// listenerStage serves clients, runs the jobs, and has joined the cluster.
type listenerStage struct {
	*jobStage
	clusterBroker *cluster.Broker // nil unless clustered
	smallBatches  *smallbatch.Watch
	broker        *broker.Server
	tokens        *tokens.Service
	postgresAddr  net.Addr // nil without that listener
}

func openListenerStage(ctx context.Context, before *jobStage) (*listenerStage, error) {
	n := &listenerStage{jobStage: before, clusterBroker: before.newClusterBroker()}
	return n, n.runSteps(ctx, []step{
		{"starting the Kafka listeners", n.openBroker},
		{"starting jobs and the Flight listener", n.openFlight},
		{"opening the PostgreSQL listener", n.openPostgres},
		{"opening the Iceberg catalog", n.openLakeCatalog},
		{"starting the lakes of tables", n.startLakes},
		{"starting the console", n.startConsole},
		{"starting mirrors", n.startMirrors},
		{"joining the cluster", n.joinCluster},
		{"opening the HTTP routes for events and reads", n.openDataAPI},
		{"preparing the end of statements", n.drainSQLFirst},
	})
}
