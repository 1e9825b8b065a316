package tablet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet/internal/driver"
)

const (
	// callTimeout bounds a step that waits for etcd or the store.
	callTimeout = 30 * time.Second
	// loadTimeout bounds the reading of a catalog, which can have hundreds of objects.
	loadTimeout = 10 * callTimeout
	// onlyNode is the node id of every process without etcd.
	onlyNode = 1
	// joinTimeout is how long a process waits for a node id that another has chosen at the same time.
	joinTimeout = 5 * time.Second
	// oldProcessWait is how long a process waits for one of an old release to go. It outlasts the liveness key of a dead one.
	oldProcessWait = 15 * time.Second
	// claimInterval is how often the only owner of a store checks that it still is. The stream engine acknowledges nothing once the
	// last check is ten minutes old, since the fence that a successor has written does not stay for ever.
	claimInterval = time.Minute
)

// metadata is a process's connection to the metadata log.
type metadata struct {
	backend meta.Backend
	log     *meta.Log
	member  *meta.Member
	clock   *clock.Clock
	// generation is the process's claim of the catalog, or 0 with etcd.
	generation uint64
	lister     *storecatalog.Lister // nil with etcd
}

// claim is a process's right to a store's catalog, until there is a later one.
type claim struct {
	cluster    string
	generation uint64
	asked      time.Time
	lister     *storecatalog.Lister
	segments   *sync.Map // the objects of the catalog that were read before the claim, for a [rememberingStore]
}

func notOursError(objects objstore.Store) error {
	return fmt.Errorf("%w: %s belongs to a server, or to processes that use etcd", ErrInUse, objects)
}

// claimStore fences the saves of a store's former owner. It does not probe a store that the library has used before.
// It first refuses a catalog that this process could not use, and what admit refuses.
func claimStore(ctx context.Context, objects objstore.Store, admit func(context.Context, storecatalog.Survey) error) (c claim, err error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	retrying := stream.Retrying(objects)
	looking, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c.lister = &storecatalog.Lister{}
	survey, err := c.lister.Look(looking, retrying)
	if err != nil {
		return c, err
	}
	clusters := survey.Clusters()
	isKnown := len(clusters) == 1 && survey.Generation > 0 && survey.RefusesTakenKeys(ctx, retrying)
	if !isKnown {
		if err := streamhost.Probe(ctx, objects); err != nil {
			return c, err
		}
		clusters, err = streamhost.Owners(ctx, retrying)
		if err == nil { // afterwards, because a process claims a new store before it marks it
			survey, err = c.lister.Look(ctx, retrying)
		}
	}
	switch {
	case err != nil:
		return c, err
	case len(clusters) == 0:
		c.cluster = logdir.NewUUID().String()
	case len(clusters) == 1 && survey.Generation > 0:
		c.cluster = clusters[0]
	default:
		return c, notOursError(objects)
	}
	c.segments = &sync.Map{}
	if err := checkCatalog(ctx, rememberingStore{retrying, c.segments}, c, survey); err != nil {
		return c, err
	}
	if err := admit(ctx, survey); err != nil {
		return c, err
	}
	c.asked = time.Now()
	c.generation, err = storecatalog.Claim(ctx, objects, survey)
	return c, err
}

// takeOverCatalog makes this process the only owner of a store, with the metadata from its catalog.
func takeOverCatalog(ctx context.Context, objects objstore.Store, c claim, agreed *clock.Clock) (*metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	state, err := c.lister.TakeOver(ctx, rememberingStore{objects, c.segments}, c.cluster, c.generation)
	if err != nil {
		return nil, err
	}
	if !mayUse(state, streamhost.Library) {
		return nil, notOursError(objects)
	}
	m := &metadata{backend: newMemoryBackend(c.cluster, state, c.asked), clock: agreed, generation: c.generation, lister: c.lister}
	return m, m.join(ctx, onlyNode, streamhost.Library)
}

// mayUse reports whether metadata is of one of the builds. A process that has registered announces its build only afterwards, so
// without any announcement the absence of topics decides.
func mayUse(view *meta.State, builds ...string) bool {
	if len(slices.Collect(view.NodeLevels())) == 0 {
		return view.TopicCount() == 0
	}
	return streamhost.IsUsedOnlyBy(view, builds...)
}

// watchClaim fails when another process has claimed the catalog, and returns nil when ctx ends.
func (m *metadata) watchClaim(ctx context.Context, objects objstore.Store) error {
	for backoff.Sleep(ctx, claimInterval) == nil {
		asked := time.Now()
		call, cancel := context.WithTimeout(ctx, callTimeout)
		err := storecatalog.CheckClaim(call, objects, m.generation)
		cancel()
		if errors.Is(err, storecatalog.ErrTakenOver) {
			return err
		}
		if err == nil {
			m.backend.(*memoryBackend).proved.Store(&asked)
		}
	}
	return nil
}

// joinEtcd registers this process in a log that several share, under the lowest node id that no living one has.
func joinEtcd(ctx context.Context, e Etcd, objects objstore.Store, agreed *clock.Clock) (*metadata, error) {
	if driver.OpenEtcd == nil {
		return nil, invalid(`to use etcd, import _ "github.com/tidemark-io/tidemark/tablet/etcd"`)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	backend, err := driver.OpenEtcd(ctx, driver.Etcd(e), logdir.NewUUID().String())
	if err != nil {
		return nil, err
	}
	m := &metadata{backend: backend, clock: agreed}
	for {
		node, err := m.freeNode(ctx, objects)
		if err == nil {
			err = m.join(ctx, node, streamhost.LibraryWithEtcd)
		}
		if err == nil {
			return m, nil
		}
		if !errors.Is(err, meta.ErrClaimed) {
			return nil, errors.Join(err, backend.Close())
		}
	}
}

// freeNode checks that the log in etcd is for this library and this store, and returns an id without a liveness key.
func (m *metadata) freeNode(ctx context.Context, objects objstore.Store) (node int32, err error) {
	log, err := meta.Open(ctx, m.backend, meta.Options{})
	if err != nil {
		return 0, err
	}
	defer func() { _ = log.Close() }() // it was only read
	if !mayUse(log.View(), streamhost.Library, streamhost.LibraryWithEtcd) {
		return 0, fmt.Errorf("%w: %s is the metadata of a server", ErrInUse, m.backend)
	}
	if streamhost.CheckUnowned(ctx, objects, log.ClusterID()) != nil {
		return 0, fmt.Errorf("%w: the metadata of %s is not at %s; use the etcd and the name that it had before, or none if it had none",
			ErrInUse, objects, m.backend)
	}
	live, err := log.Live(ctx)
	for node = 1; ; node++ {
		if _, isTaken := live[node]; !isTaken {
			return node, err
		}
	}
}

// join opens the log and registers the process in it. After an error only the backend is open.
func (m *metadata) join(ctx context.Context, node int32, build string) (err error) {
	m.log, err = meta.Open(ctx, m.backend, meta.Options{Node: node, Now: m.clock.Now, KnowsTime: m.clock.IsKnown})
	if err != nil {
		return err
	}
	joining, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	m.member, err = meta.Join(joining, m.log, meta.MemberOptions{Node: node, Slots: 1, Build: build, Announce: true})
	if err != nil {
		return errors.Join(err, m.log.Close())
	}
	return nil
}

// upgrade raises the log to the newest level that every live process understands, and fails if that is below [meta.OldestLevel].
func (m *metadata) upgrade(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := m.member.AwaitLevel(ctx, meta.OldestLevel, oldProcessWait)
	if _, isBehind := errors.AsType[*meta.LevelError](err); isBehind {
		return fmt.Errorf("%w: a process with a Tidemark release before 0.11.0 has the store open; stop it, or upgrade it to 0.11.0 first", ErrInUse)
	}
	if err == nil {
		err = m.member.Upgrade(ctx)
	}
	if _, mustWait := errors.AsType[*meta.LevelError](err); mustWait {
		return nil
	}
	return err
}

func (m *metadata) close() error {
	m.member.Close()
	return errors.Join(m.log.Close(), m.backend.Close())
}
