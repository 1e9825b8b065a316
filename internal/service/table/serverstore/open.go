// Package serverstore opens the object store that the settings of a server or tool name, in a directory or a cloud, and connects
// a server's stream host to it and to the metrics.
package serverstore

import (
	"cmp"
	"context"
	"path"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
	"github.com/tidemark-io/tidemark/objstore/dir"
)

// OpenHost opens the stream host of a node. A store that the configuration names is probed now. Otherwise the one in the data
// directory is created when it is first needed, and only then has metrics.
func OpenHost(ctx context.Context, env *service.Env, log *meta.Log, member *meta.Member, c streamhost.Config) (*streamhost.Host, error) {
	partBytes, parts := uploadBuffers(c.MemoryLimit)
	events := sync.OnceValue(func() objstore.Events { return observe.ObjectStore(env.Reg, env.Log) })
	warnOfReplacing := func() {
		env.Log.Warn("the object store ignores If-None-Match when an upload in parts is finished: a data object of this cluster could "+
			"replace one of a copy of it that uses the same bucket", "store", c.Store)
	}
	var openWAL func(context.Context) (objstore.Store, error)
	if c.WALStore != "" {
		walEvents := observe.WALStore(env.Reg)
		openWAL = func(ctx context.Context) (objstore.Store, error) {
			store, err := openStore(ctx, streamhost.Config{FS: c.FS, Store: c.WALStore}, cloud.Options{PartBytes: cloud.MinPartBytes})
			if err != nil {
				return nil, err
			}
			return objstore.Observed(objstore.Observed(store, walEvents), events()), nil
		}
	}
	return streamhost.Open(ctx, log, member, c, streamhost.Options{
		UploadParts: parts, Fail: env.Fail, Log: env.Log, Failures: env.Failures, ProbeNow: c.Store != "" || c.WALStore != "",
		OpenWALStore: openWAL, MonitorAlone: true, Clock: env.Clock, AddsStoreClock: true,
		OpenStore: func(ctx context.Context) (objstore.Store, error) {
			store, err := openStore(ctx, c, cloud.Options{PartBytes: partBytes, Replaces: warnOfReplacing})
			if err != nil {
				return nil, err
			}
			if root, isLocal, _ := localPath(c); isLocal { // openStore has checked the path
				store = withReserve(store, c.FS, root)
			}
			return objstore.Observed(store, events()), nil
		},
		Observe: func(state func() streamhost.State) streamhost.Events {
			observe.StreamsHeld(env.Reg, func() observe.StreamState { return observe.StreamState(state()) })
			observed := observe.Streams(env.Reg, env.Log)
			return streamhost.Events{
				Engine:    trackFailures(observed.Engine, env.Failures, log, c.Streams),
				TakeOver:  func(e streamhost.TakeOverEvent) { observed.TakeOver(observe.TakeOverEvent(e)) },
				LeaseLeft: func(e streamhost.LeaseLeftEvent) { observed.LeaseLeft(observe.LeaseLeftEvent(e)) },
			}
		},
	})
}

// firstStartTime is how long a first start waits to learn who owns the store.
const firstStartTime = 5 * time.Second

// CheckFirstStart is [streamhost.CheckUnowned] for the configured store, if there is one and it answers.
func CheckFirstStart(ctx context.Context, c streamhost.Config, cluster string) error {
	if c.Store == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, firstStartTime)
	defer cancel()
	store, err := openStore(ctx, c, cloud.Options{})
	if err != nil {
		return nil
	}
	defer func() { _ = store.Close() }() // nothing was written
	return streamhost.CheckUnowned(ctx, store, cluster)
}

// openStore opens the configured store, or else the one in the data directory.
func openStore(ctx context.Context, c streamhost.Config, o cloud.Options) (objstore.Store, error) {
	name, local, err := localPath(c)
	if err != nil {
		return nil, err
	}
	if local {
		return dir.Open(c.FS, name)
	}
	return cloud.Open(ctx, c.Store, o)
}

func localPath(c streamhost.Config) (name string, local bool, err error) {
	return streamhost.LocalPath(cmp.Or(c.Store, path.Join(c.DataDir, datadir.ObjectsDir)))
}
