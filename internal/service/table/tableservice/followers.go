package tableservice

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

// A partition's changelog goes with it, so its rows are deleted first if somebody follows it. A tail ends without an error
// only if it has sent the changes up to an offset at which the bucket had no rows.
const (
	// followerWait is how long a drop waits for a slow tail, which then fails.
	followerWait = 10 * time.Second
	followerPoll = 10 * time.Millisecond
	deleteRows   = 4096
	// A Kafka consumer has no call that lasts. It counts as following if it asked within consumerIdle, and as having read the
	// deletes once nothing was read for consumerQuiet.
	consumerIdle  = time.Minute
	consumerQuiet = 2 * time.Second
)

// follower is a tail of the changelog of a partition's bucket.
type follower struct {
	next atomic.Int64 // the offset after the changes that it has read
	// emptyAt is an offset at which the bucket had no rows.
	emptyAt atomic.Int64
}

// Followers owns the list of the tails on this node, and lets them see the deletes before a partition is dropped.
type Followers struct {
	access  *Access
	nodes   *Nodes
	tablets *tablethost.Host
	hooks   *Hooks

	mu       sync.Mutex
	byBucket map[meta.BucketID]map[*follower]bool
}

func (s *Followers) follow(id meta.BucketID) (_ *follower, remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byBucket[id] == nil {
		s.byBucket[id] = map[*follower]bool{}
	}
	added := &follower{}
	s.byBucket[id][added] = true
	return added, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.byBucket[id], added)
		if len(s.byBucket[id]) == 0 {
			delete(s.byBucket, id)
		}
	}
}

func (s *Followers) following(id meta.BucketID) []*follower {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.byBucket[id]))
}

func (sc *scanner) tailChangelog(ctx context.Context, out Output) error {
	var remove func()
	sc.follower, remove = sc.scans.followers.follow(bucketID(sc.ticket.Bucket))
	defer remove()
	err := sc.scans.nodes.redirect(sc.ticket.Bucket, sc.run(ctx, out))
	if sc.columns != nil && sc.next == sc.follower.emptyAt.Load() && sc.scans.access.partitionGone(ctx, sc.ticket.Bucket, err) {
		return nil
	}
	return err
}

// reportPosition lets a drop know how far a follower is, and notes when retention may remove its partition.
func (sc *scanner) reportPosition() {
	if sc.follower == nil {
		return
	}
	sc.follower.next.Store(sc.next)
	id := bucketID(sc.ticket.Bucket)
	if sc.log.State().LogStart == sc.next && sc.follower.emptyAt.Load() < sc.next && sc.scans.tablets.HasNoRows(id, sc.next) {
		sc.follower.emptyAt.Store(sc.next)
	}
}

// tellFollowers prepares the drop of a partition at the leaders of its buckets.
func (s *Followers) tellFollowers(ctx context.Context, t *tablecatalog.Table, key string) error {
	p, exists := t.PartitionOf(key)
	if !exists || !t.Keyed() {
		return nil
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(64)
	for n := range p.Buckets() {
		b := WireBucket(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n})
		group.Go(func() error {
			leader, err := s.nodes.leader(b)
			switch {
			case err != nil: // without a leader there is no tail
				return nil
			case leader.ID == s.nodes.self():
				return s.prepareDrop(ctx, bucketID(b))
			}
			peer, err := s.nodes.peer(leader)
			if err != nil {
				return err
			}
			return peer.PrepareDrop(ctx, b)
		})
	}
	return group.Wait()
}

// PrepareDrop deletes the rows of a primary-key bucket whose changelog is being followed on this node, and waits until the
// tails and Kafka consumers have read the deletes.
func (s *Followers) PrepareDrop(ctx context.Context, body flightrpc.OnBucket) error {
	if _, err := s.access.tableOf(ctx, flightrpc.ActionPrepareDrop, body.Bucket); err != nil {
		return err
	}
	return s.prepareDrop(ctx, bucketID(body.Bucket))
}

// lastConsumed returns zero times unless a Kafka client has asked for the bucket's changelog.
func (s *Followers) lastConsumed(id meta.BucketID) (asked, read time.Time) {
	for _, get := range s.hooks.LastConsumed.All() {
		asked, read = get(id)
		if !asked.IsZero() {
			break
		}
	}
	return asked, read
}

func (s *Followers) prepareDrop(ctx context.Context, id meta.BucketID) error {
	asked, _ := s.lastConsumed(id)
	consumed := time.Since(asked) < consumerIdle
	if len(s.following(id)) == 0 && !consumed {
		return nil
	}
	open, err := s.tablets.Bucket(ctx, id)
	if err != nil {
		return s.nodes.redirect(WireBucket(id), err)
	}
	defer open.Release()
	emptyAt, err := deleteCurrentRows(ctx, open)
	if err != nil {
		return err
	}
	for deleted := time.Now(); ; {
		lastAsked, read := s.lastConsumed(id)
		isReconnecting := lastAsked.Before(asked) // the bucket was closed, and has a new leader epoch now
		behind := consumed && (isReconnecting || min(time.Since(deleted), time.Since(read)) < consumerQuiet)
		for _, f := range s.following(id) {
			f.emptyAt.Store(emptyAt)
			behind = behind || f.next.Load() < emptyAt
		}
		if !behind || time.Since(deleted) > followerWait {
			return nil
		}
		if err := backoff.Sleep(ctx, followerPoll); err != nil {
			return err
		}
	}
}

// deleteCurrentRows returns an offset at which the bucket has no rows, or -1 if writers keep adding some.
func deleteCurrentRows(ctx context.Context, open *tablethost.Bucket) (int64, error) {
	const attempts = 4
	for range attempts {
		offset, found, err := deleteScanned(ctx, open.KV)
		if err != nil || !found {
			return offset, err
		}
	}
	return -1, nil
}

func deleteScanned(ctx context.Context, kv *kvtablet.Tablet) (offset int64, found bool, err error) {
	scan, err := kv.Scan()
	if err != nil {
		return 0, false, err
	}
	defer scan.Close()
	var last *kvtablet.Pending
	for {
		rows, err := scan.Next(deleteRows)
		if err != nil {
			return 0, false, err
		}
		if rows.NumRows() == 0 {
			break
		}
		last, err = kv.Submit(ctx, kvtablet.Write{
			Rows: rows.RecordBatch, Columns: rows.Version, Changes: bytes.Repeat([]byte{arrowbatch.Delete}, int(rows.NumRows())),
			WriterID: -1, Sequence: -1,
		})
		if err != nil {
			return 0, false, err
		}
	}
	if last == nil {
		return scan.Offset, false, nil
	}
	return scan.Offset, true, last.Wait(ctx)
}
