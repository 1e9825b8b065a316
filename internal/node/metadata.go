package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/embedded"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/cluster/controller"
	"github.com/tidemark-io/tidemark/internal/service/cluster/peer"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
)

// openMeta opens the metadata log, makes sure that it belongs to this data directory, registers the node in it, and
// offers copies of it.
func (n *metaStage) openMeta(ctx context.Context) error {
	if err := n.awaitEtcd(ctx); err != nil {
		return err
	}
	log, backend, err := n.openMetaLog(ctx, n.data)
	if err != nil {
		return err
	}
	n.meta = log
	if n.meta.View().Index() == 0 && len(n.data.Found.Partitions) > 0 {
		return n.data.MetadataLost(backend.String(), nil)
	}
	if n.meta.View().Index() == 0 {
		if err := serverstore.CheckFirstStart(ctx, n.config.StreamHost(), n.meta.ClusterID()); err != nil {
			return err
		}
	}
	if source, unfinished := n.meta.View().Get(importKey); unfinished {
		return &UnfinishedImportError{Source: string(source.Value)}
	}
	n.clustered = n.config.Cluster.Enabled || n.meta.View().Clustered()
	if n.clustered {
		if err := n.checkRecordsAreHere(backend.String()); err != nil {
			return err
		}
	}
	if err := n.data.SettleIdentity(n.meta.ClusterID()); err != nil {
		return err
	}
	if err := n.catalog.LoadNodeSettings(n.meta.View(), n.log); err != nil {
		return err
	}
	n.clusterID = n.meta.ClusterID()
	n.status.overview.Add(func(o *admin.Overview) { o.Cluster = n.clusterID })
	n.status.readiness.Add(func(r *admin.Readiness) { r.Cluster = n.clusterID })
	if err := n.register(ctx); err != nil {
		return err
	}
	if err := n.openSecurity(); err != nil {
		return err
	}
	n.peers = peer.New(n.config.NodeID, n.meta.View, n.security.Dial)
	n.undo("connections to other nodes", n.peers.Close)
	if err := n.prepareCluster(ctx); err != nil {
		return err
	}
	if err := n.upgradeMeta(ctx); err != nil {
		return err
	}
	if err := n.declareDiskless(ctx); err != nil {
		return err
	}
	n.reconciler = reconcile.New(n.env, n.meta)
	stop := metastore.ServeBackups(ctx, backend, n.config.DataDir, n.log)
	n.undo("the backup socket", func(ctx context.Context) error {
		grace, cancel := context.WithTimeout(ctx, graceTime)
		defer cancel()
		stop(grace)
		return nil
	})
	return nil
}

// upgradeMeta raises the metadata to the newest level. While a cluster has a node of the previous release, the controller does it later.
func (n *metaStage) upgradeMeta(ctx context.Context) error {
	err := n.member.Upgrade(ctx)
	if _, isBehind := errors.AsType[*meta.LevelError](err); isBehind && n.clustered {
		n.log.Info("new features wait until every node is upgraded or removed", "reason", err)
		return nil
	}
	return err
}

// openMetaLog opens the metadata log of a data directory, and returns it with its backend.
func (n *baseStage) openMetaLog(ctx context.Context, data *datadir.Dir) (*meta.Log, meta.Backend, error) {
	backend, err := n.openMetaBackend(ctx, data)
	if err != nil {
		return nil, nil, err
	}
	log, err := meta.Open(ctx, backend, meta.Options{
		Now: n.config.Now, KnowsTime: n.clock.IsKnown, Node: n.config.NodeID, Events: n.metaEvents(),
	})
	if err != nil {
		return nil, nil, err
	}
	n.undo("the metadata log", func(context.Context) error { return log.Close() })
	return log, backend, nil
}

// openMetaBackend returns the configured backend, or one that the node closes: etcd's, or the one in the data directory.
func (n *baseStage) openMetaBackend(ctx context.Context, data *datadir.Dir) (meta.Backend, error) {
	switch {
	case n.config.Meta != nil:
		return n.config.Meta, nil
	case n.config.MetaStore.URL != "":
		return n.openMetaCluster(ctx, data)
	}
	file := path.Join(n.config.DataDir, metastore.File)
	there, err := data.Exists(file)
	if err != nil {
		return nil, err
	}
	clusterID := cmp.Or(data.Identity.ClusterID, n.config.ClusterID) // a restored directory has its own
	if !there {
		clusterID = data.ClusterID(n.config.ClusterID)
	}
	b, err := embedded.Open(file, embedded.Options{ClusterID: clusterID, MustExist: data.Used()})
	if err != nil {
		return nil, data.Explain(file, err)
	}
	data.FileChecks.Add(b.CheckFile)
	n.undo("the metadata file", func(context.Context) error { return b.Close() })
	return b, nil
}

// openMetaCluster opens the log in etcd. A data directory with a metadata log of its own is refused: its topics are in
// there.
func (n *baseStage) openMetaCluster(ctx context.Context, data *datadir.Dir) (meta.Backend, error) {
	file := path.Join(n.config.DataDir, metastore.File)
	if there, err := data.Exists(file); err != nil {
		return nil, err
	} else if there {
		return nil, &metastore.TwoMetadataLogsError{File: file, URL: n.config.MetaStore.URL}
	}
	b, err := metastore.OpenCluster(ctx, n.config.MetaStore, cmp.Or(data.Identity.ClusterID, n.config.ClusterID), data.Used(),
		cmp.Or(n.config.Cluster.SessionTimeout, cluster.DefaultSessionTimeout))
	if err != nil {
		return nil, data.Explain(n.config.MetaStore.URL, err)
	}
	n.undo("the connection to etcd", func(context.Context) error { return b.Close() })
	return b, nil
}

// metaEvents reports to the observer, and ends the node's work when the metadata log stops.
func (n *baseStage) metaEvents() meta.Events {
	e := observe.Meta(n.env.Reg, n.log)
	liveness := e.Liveness
	e.Liveness = func(err error) {
		liveness(err)
		n.status.setLease(err)
	}
	stopped := e.Stopped
	e.Stopped = func(err error) {
		stopped(err)
		n.fail(fmt.Errorf("node: the metadata log stopped: %w", err))
	}
	return e
}

// joinTime is how long a node waits for the liveness key of a dead process to expire.
const joinTime = 30 * time.Second

// register takes the node's place in the metadata log: the liveness key, and an epoch that no earlier process had.
func (n *metaStage) register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, joinTime+n.config.Cluster.SessionTimeout)
	defer cancel()
	var tick time.Duration
	if n.clustered {
		tick = controller.Tick
		cluster.RevokePredecessor(ctx, n.meta, n.config.NodeID, n.data.Identity.DirectoryID, n.log)
	}
	m, err := meta.Join(ctx, n.meta, meta.MemberOptions{
		Node: n.config.NodeID, Slots: 1, Build: n.config.Version, Announce: n.clustered, Tick: tick,
	})
	if err != nil {
		return err
	}
	n.member = m
	watched, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-m.Lost():
			if _, fenced := errors.AsType[*meta.FencedError](m.Err()); fenced {
				n.fail(fmt.Errorf("node: the node lost its place in the cluster: %w", m.Err()))
			} else { // the member may see the backend fail before the log does
				n.fail(fmt.Errorf("node: the metadata log stopped: %w", m.Err()))
			}
		case <-ended:
		}
	}()
	n.undo("the node's liveness key", func(context.Context) error {
		close(ended)
		<-watched
		m.Close()
		return nil
	})
	n.producerIDs = metastore.NewProducerIDs(n.meta, m, n.config.Now)
	return nil
}
