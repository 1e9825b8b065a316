package tableservice

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The parts of a purge that other nodes do.
const (
	purgeLake   = "lake"
	purgeBucket = "bucket"
	purgeNode   = "node"
)

const (
	concurrentPurges = 8
	maxLeft          = 100 // sentences

	metadataErasureTimeout = 5 * time.Minute
)

// Purges erases deleted rows on all nodes. It owns the progress of the purges that this node leads.
type Purges struct {
	access     *Access
	nodes      *Nodes
	buckets    *Buckets
	lakes      *Lakes
	ddl        *DDL
	meta       *meta.Log
	catalog    *tablecatalog.Catalog
	tablets    *tablethost.Host
	lake       Lake            // may be nil
	statistics *logstats.Cache // may be nil
	hooks      *Hooks

	mu       sync.Mutex
	progress map[*purge]*protocol.PurgeProgress
}

// PurgeTable removes the rows that were deleted and the columns that were dropped before the call from the object store, the
// metadata and the data directories, and with them whatever dropped tables and partitions have left there.
func (s *Purges) PurgeTable(ctx context.Context, body protocol.Named) (protocol.Purge, error) {
	ctx, cancel := s.nodes.UntilStopped(ctx)
	defer cancel()
	t, err := s.access.table(ctx, flightrpc.ActionPurgeTable, body.Name)
	if err != nil {
		return protocol.Purge{}, err
	}
	if err := checkNotRebuilding(t); err != nil {
		return protocol.Purge{}, err
	}
	s.access.audit(ctx, "purge table", t.Name, "")
	p := &purge{purges: s, caller: ctx, table: t, named: flightrpc.OnLake{Named: body}}
	err = p.run(auth.WithoutSession(ctx))
	s.mu.Lock()
	last := s.progress[p]
	delete(s.progress, p)
	s.mu.Unlock()
	if err != nil {
		err = fmt.Errorf("gave up waiting for %s: %w", last.WaitingFor, err)
	}
	slices.Sort(p.result.Left)
	p.result.Left = slices.Compact(p.result.Left)
	if more := len(p.result.Left) - maxLeft; more > 0 {
		p.result.Left = append(p.result.Left[:maxLeft], fmt.Sprintf("and %d more", more))
	}
	return p.result, err
}

// purge is one call of PurgeTable.
type purge struct {
	purges *Purges
	table  *tablecatalog.Table
	named  flightrpc.OnLake
	caller context.Context // with the user's session, which the steps lack
	// began and buckets are set before the first bucket is changed.
	began   *meta.State
	buckets []flightrpc.PurgePart
	// etcdKeepsHistory is set once the metadata has erased what it can.
	etcdKeepsHistory bool

	mu     sync.Mutex
	result protocol.Purge
}

func (p *purge) run(ctx context.Context) error {
	for _, place := range places() {
		p.waitFor(place.waitingFor)
		if err := place.erase(p, ctx); err != nil {
			return err
		}
	}
	return nil
}

func (p *purge) removeUnused(ctx context.Context) error {
	s := p.purges
	if err := s.meta.CatchUp(ctx); err != nil { // so that this node, and through it every other, knows of the trims
		return err
	}
	removed, left, err := s.tablets.RemoveEmptyPartitions(ctx, p.table.ID)
	p.add("", protocol.Purge{RemovedPartitions: removed, Left: left})
	if err != nil || s.lake == nil {
		return err
	}
	return s.lake.DeleteDropped(ctx)
}

// eraseInMetadata removes the keys of dropped partitions and the former errors of jobs, the only values of rows that the metadata has.
func (p *purge) eraseInMetadata(ctx context.Context) error {
	s := p.purges
	ctx, cancel := context.WithTimeout(ctx, metadataErasureTimeout)
	defer cancel()
	erased, err := s.meta.EraseHistory(ctx)
	if err != nil {
		return err
	}
	p.etcdKeepsHistory = !erased
	if p.table.Partitioned {
		p.noteEtcd("the keys of removed partitions")
	}
	return nil
}

func (p *purge) noteEtcd(what string) {
	if p.etcdKeepsHistory {
		p.result.Notes = append(p.result.Notes, "etcd keeps "+what+" until its history is compacted, its members are defragmented and its log files are replaced")
	}
}

func (p *purge) leave(sentence string) { p.add("", protocol.Purge{Left: []string{sentence}}) }

func (p *purge) add(place string, part protocol.Purge) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.result.TrimmedChanges += part.TrimmedChanges
	p.result.ExpiredSnapshots += part.ExpiredSnapshots
	p.result.DeletedFiles += part.DeletedFiles
	p.result.RemovedPartitions += part.RemovedPartitions
	for _, left := range part.Left {
		p.result.Left = append(p.result.Left, place+left)
	}
}

// eachBucket passes over those whose partition is dropped meanwhile.
func (p *purge) eachBucket(ctx context.Context, f func(context.Context, *flightrpc.PurgePart) error) error {
	parts := p.buckets
	p.expect(len(parts))
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentPurges)
	for i := range parts {
		calls.Go(func() error {
			err := f(ctx, &parts[i])
			if err == nil || p.purges.access.partitionGone(ctx, parts[i].Bucket, err) {
				p.countDone()
				return nil
			}
			return fmt.Errorf("%s%w", placeOf(p.table, parts[i].Bucket), err)
		})
	}
	return calls.Wait()
}

func placeOf(t *tablecatalog.Table, b protocol.Bucket) string {
	if partition, exists := t.Partition(bucketID(b).Partition); exists && t.Partitioned {
		return fmt.Sprintf("bucket %d of partition %s: ", b.Bucket, partition.Key)
	}
	return fmt.Sprintf("bucket %d: ", b.Bucket)
}

func (p *purge) findChangelogEnd(ctx context.Context, part *flightrpc.PurgePart) error {
	state, err := p.purges.buckets.BucketState(ctx, part.Bucket)
	part.ChangelogEnd = state.HighWatermark
	p.add("", protocol.Purge{TrimmedChanges: state.HighWatermark - state.LogStart})
	return err
}

func (p *purge) purgeBucket(ctx context.Context, part *flightrpc.PurgePart) error {
	result, err := callLeader(ctx, p.purges.nodes, part.Bucket, flightrpc.ActionPurgePart, *part, p.purges.PurgePart)
	p.add(placeOf(p.table, part.Bucket), result)
	return err
}

// eraseOnAllNodes includes the nodes that lead none of the table's buckets: they may have led some.
func (p *purge) eraseOnAllNodes(ctx context.Context) error {
	s := p.purges
	view := s.meta.View()
	nodes := []int32{s.nodes.self()}
	for node := range view.Nodes() {
		broker, isMember := view.Broker(node.ID)
		switch {
		case node.ID == s.nodes.self():
		case broker.Alive() && s.nodes.node(node.ID).ID >= 0:
			nodes = append(nodes, node.ID)
		case node.WALEpoch >= 0:
			p.leave(fmt.Sprintf("node %d cannot be reached and its WAL has not been recovered; purge again later", node.ID))
		case isMember && !broker.Alive():
			p.leave(fmt.Sprintf("node %d is not running, and its data directory may hold copies; start or remove it, and purge again", node.ID))
		}
	}
	part := flightrpc.PurgePart{OnLake: p.named, Part: purgeNode}
	for _, id := range nodes {
		p.waitFor(fmt.Sprintf("node %d to empty its WAL and delete replaced objects and local files", id))
		var result protocol.Purge
		var err error
		if id == s.nodes.self() {
			result, err = s.PurgePart(ctx, part)
		} else {
			err = s.nodes.CallNode(ctx, s.nodes.node(id), flightrpc.ActionPurgePart, part, &result)
		}
		if err != nil {
			return err
		}
		p.add("", result)
	}
	return nil
}

// PurgePart does a step of [Purges.PurgeTable].
func (s *Purges) PurgePart(ctx context.Context, body flightrpc.PurgePart) (result protocol.Purge, err error) {
	ctx, cancel := s.nodes.UntilStopped(ctx)
	defer cancel()
	t, err := s.access.table(ctx, flightrpc.ActionPurgePart, body.Name)
	if err != nil {
		return result, err
	}
	err = s.unlessStoreFails(ctx, t.ID, func(ctx context.Context) (err error) {
		result, err = s.purgePart(ctx, t.ID, body)
		return err
	})
	return result, err
}

func (s *Purges) purgePart(ctx context.Context, table meta.TableID, body flightrpc.PurgePart) (result protocol.Purge, err error) {
	switch body.Part {
	case purgeLake:
		forwarded := body
		forwarded.Forwarded = true
		return onOwner(ctx, s.lakes, flightrpc.ActionPurgePart, body.OnLake, forwarded, func(id meta.TableID) (protocol.Purge, error) {
			return s.lake.Purge(ctx, id)
		})
	case purgeBucket:
		result.Left, err = s.tablets.Purge(ctx, bucketID(body.Bucket), body.ChangelogEnd)
		return result, s.nodes.redirect(body.Bucket, err)
	case purgeNode:
		for _, erase := range s.hooks.EraseCaches.All() {
			erase()
		}
		result.Left, err = s.tablets.Erase(ctx, table)
		if err == nil && s.lake != nil {
			err = s.lake.EraseLocalFiles()
		}
		if err == nil && s.statistics != nil {
			err = s.statistics.Erase(ctx, table)
		}
		return result, err
	}
	return result, invalid("unknown part %.100q of a purge", body.Part)
}
