package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/job/capture"
	"github.com/tidemark-io/tidemark/internal/job/lake/lakehost"
	"github.com/tidemark-io/tidemark/internal/job/view"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/grpcauth"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/sqlhandler"
	"github.com/tidemark-io/tidemark/internal/listener/registryapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/service/topic/topictable"
)

// statisticsDiskBytes bounds the files of the statistics by which filters skip rows.
const statisticsDiskBytes = 1 << 30

func checkFlight(c Config) error {
	l := c.Tables.Flight
	if l.Listen == "" {
		return nil
	}
	err := checkListener(c, "Flight.Listen", l.Listen)
	if wrong := checkAdvertise(l); wrong != nil {
		err = errors.Join(err, fmt.Errorf("Flight.Advertise: %w", errors.Unwrap(wrong)))
	}
	return err
}

// announcer returns the Announce of the node's read lease, or nil if it is in no cluster.
func (n *metaStage) announcer() func() {
	if lease := n.cluster.ReadLease(); lease != nil {
		return lease.Announce
	}
	return nil
}

// openTables starts following the buckets in the metadata log. They open in the background.
func (n *storageStage) openTables(context.Context) error {
	c := n.config
	announce := n.announcer()
	rules := lakehost.Rules{Meta: n.meta}
	n.tables = tablecatalog.New(n.meta, tablecatalog.Options{Prepare: n.prepareTables, CheckLake: rules.CheckTable, RenumberLake: rules, Announce: announce})
	n.lakeCache = n.newLakeCache()
	options := tablethost.Options{
		NodeID: c.NodeID, NodeEpoch: n.member.Epoch, Meta: n.meta, Catalog: n.tables, Streams: n.streams, Standalone: !n.clustered,
		Memory: n.memory, WriterTTL: c.Tables.WriterTTL, Now: c.Now, Log: n.log, Failures: n.env.Failures,
		PurgeInterval: n.streams.CompactInterval(), Lake: n.lakeCache, RenewCatalog: n.streams.RenewCatalog, Hold: n.holds().OfBucket,
		KVOpenFiles: c.MaxOpenFiles / 8, // by default, half of the descriptors that logs' caches and connections leave
	}
	options.Announce = announce
	options.MayExpire = n.clock.MayExpire
	options.ViewHold = n.holds().jobs.OfRemovedRows
	options.SaveTrim = n.streams.SaveTrim
	options.ViewRetention = view.NewChangelogRetentions(n.meta, n.tables).Of
	if datadir.OnHost(c.FS, c.DataDir) {
		options.KVDir = filepath.Join(c.DataDir, datadir.KVDir)
	}
	n.tablets = tablethost.New(options)
	n.undo("tablets", n.tablets.Close)
	n.undo("the reconciler of buckets", n.reconciler.Add("buckets", n.tablets.Reconcile).Stop)
	n.undo("the reconciler of dropped buckets", n.reconciler.Add("dropped buckets", n.tablets.DestroyDropped).Stop)
	n.status.warn(n.tablets.Warnings)
	n.status.warn(n.tables.Warnings)
	observe.Tables(n.history.Tap(n.env.Reg), n.tablets.State)
	observe.TableUsage(n.env.Reg, n.tablets.TotalUsage)
	return nil
}

// prepareTables runs before a table is created.
func (n *storageStage) prepareTables(ctx context.Context) error {
	if err := n.streams.CheckStore(); err != nil {
		return fmt.Errorf("%w: %w", tablecatalog.ErrInvalid, err)
	}
	if _, err := n.streams.Engine(ctx); err != nil { // no table is created that could not be written
		return fmt.Errorf("%w: %w", tablethost.ErrUnavailable, err)
	}
	return n.member.RaiseLevel(ctx, meta.LevelTables)
}

// bindFlight takes the address of the Flight listener, if there is one.
func (n *tableStage) bindFlight(ctx context.Context) error {
	c := n.config.Tables
	if c.Flight.Listen == "" {
		return nil
	}
	l, err := n.bind(ctx, c.Flight.Listen)
	switch {
	case err == nil:
		n.flightSocket, n.flightAddr, n.flightAdvertised = l, l.Addr(), advertisedBy(c.Flight, l.Addr())
	case c.FlightOptional:
		n.log.Warn("tables are not served: the default Flight address is taken; set flight-listen", "address", c.Flight.Listen, "error", err)
	default:
		return err
	}
	return nil
}

// openFlight runs the jobs of tables, and serves their actions on the Flight listener if there is one.
func (n *listenerStage) openFlight(ctx context.Context) error {
	c, l := n.config, n.flightSocket
	n.undo("the calls that wait in the table service", func(context.Context) error {
		n.tableService.Stop()
		return nil
	})
	actions := map[string]flightserver.Action{}
	n.openIngestion(actions)
	n.openRebuilds(actions)
	n.openCaptures(actions)
	n.openTokens(actions)
	finished := observe.Flight(n.env.Reg)
	n.openSQL(ctx, finished, actions)
	if l == nil {
		return nil
	}
	pending := grpcauth.Limits{Connections: c.MaxPendingConnections, Memory: n.memory.Bytes(memplan.PendingLogins)}
	server := flightserver.New(flightserver.Options{
		Tables: n.tableService, Meta: n.meta, Memory: n.memory, SQL: sqlhandler.New(n.sql, n.tableService, n.config.Version), Actions: actions,
		ServerOptions: grpcauth.ServerOptions(n.gate(security.Flight, c.Tables.Flight.Listen, l.Addr()), n.security.Quotas(), pending),
		TLS:           auth.ProtocolOf(c.Tables.Flight.Listen).TLS(), Cluster: n.clusterID, Finished: finished, Log: n.log,
	})
	n.serve("the Flight listener", func() error { return server.Serve(l) }, server.Shutdown)
	n.showListener("flight", l.Addr(), n.flightAdvertised)
	n.log.Info("Flight listener", "address", l.Addr(), "advertised", n.flightAdvertised)
	return nil
}

// checkStoreSpace returns nil unless the store is on the data directory's disk. Rows are written there twice: to the WAL, and by their upload.
func (n *tableStage) checkStoreSpace() func(bytes, later int64) error {
	if !n.isStoreOnDisk {
		return nil
	}
	return func(bytes, later int64) error {
		return n.partitions.CheckSpaceFor(bytes, bytes+later+n.streams.OwedBytes())
	}
}

func (n *tableStage) openTableService(context.Context) error {
	c := n.config
	peers := flightserver.NewPeers(c.NodeID, n.peers.DialWhileAlive)
	n.flightPeers = peers
	options := tableservice.Options{
		NodeID: c.NodeID, Meta: n.meta, Catalog: n.tables, Tablets: n.tablets, ReadLease: n.cluster.ReadLease(),
		Topics:      topictable.New(topicSource{n.partitionStage}, n.schemas, registryapi.Sees),
		NewWriterID: n.producerIDs.Take, Advertised: n.flightAdvertised, Address: n.flightAddressOf, Peers: peers,
		DisableAutoCreate: c.Tables.DisableAutoCreate, LookupBytes: n.memory.Bytes(memplan.Lookups), Pool: n.memory.Pool(), Now: c.Now,
		Log: n.log, NewLake: n.newLakes,
	}
	options.CheckSpace = n.checkStoreSpace()
	if n.isStoreOnDisk {
		options.Admit = n.backlogs.AdmitRows
	}
	options.LargeRowsBytes = n.memory.Bytes(memplan.LargeRows)
	options.Parsing = n.memory.Counted(memplan.Filters)
	options.Statistics = logstats.Options{MemoryBytes: n.memory.Bytes(memplan.Statistics), DiskBytes: statisticsDiskBytes, Log: n.log}
	options.Statistics.Failures = n.env.Failures
	if datadir.OnHost(c.FS, c.DataDir) {
		options.Statistics.Dir = filepath.Join(c.DataDir, datadir.StatisticsDir)
	}
	options.IsSourceDropped = capture.IsSourceDropped
	n.tableService = tableservice.New(options)
	n.undo("the table service", func(context.Context) error {
		n.tableService.Close()
		return peers.Close()
	})
	return nil
}

func (n *metaStage) flightAddressOf(node int32) string {
	if b, ok := n.meta.View().Broker(node); ok && b.Alive() {
		return b.Flight
	}
	return ""
}
