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

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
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

// followers has the followers of the buckets that this node leads.
type followers struct {
	mu       sync.Mutex
	byBucket map[meta.BucketID]map[*follower]bool
}

func (f *followers) add(id meta.BucketID) (_ *follower, remove func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byBucket == nil {
		f.byBucket = map[meta.BucketID]map[*follower]bool{}
	}
	if f.byBucket[id] == nil {
		f.byBucket[id] = map[*follower]bool{}
	}
	added := &follower{}
	f.byBucket[id][added] = true
	return added, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.byBucket[id], added)
		if len(f.byBucket[id]) == 0 {
			delete(f.byBucket, id)
		}
	}
}

func (f *followers) of(id meta.BucketID) []*follower {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Keys(f.byBucket[id]))
}

func (sc *scanner) tailChangelog(ctx context.Context, out Output) error {
	var remove func()
	sc.follower, remove = sc.service.followers.add(bucketID(sc.ticket.Bucket))
	defer remove()
	err := sc.service.redirect(sc.ticket.Bucket, sc.run(ctx, out))
	if sc.columns != nil && sc.next == sc.follower.emptyAt.Load() && sc.service.partitionGone(ctx, sc.ticket.Bucket, err) {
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
	if sc.log.State().LogStart == sc.next && sc.follower.emptyAt.Load() < sc.next && sc.service.o.Tablets.HasNoRows(id, sc.next) {
		sc.follower.emptyAt.Store(sc.next)
	}
}

// tellFollowers prepares the drop of a partition at the leaders of its buckets.
func (s *Service) tellFollowers(ctx context.Context, t *tablecatalog.Table, key string) error {
	p, exists := t.PartitionOf(key)
	if !exists || !t.Keyed() || !s.upgraded() {
		return nil
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(64)
	for n := range p.Buckets() {
		b := wireBucket(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n})
		group.Go(func() error {
			leader, err := s.leader(b)
			switch {
			case err != nil: // without a leader there is no tail
				return nil
			case leader.ID == s.o.NodeID:
				return s.prepareDrop(ctx, bucketID(b))
			}
			peer, err := s.o.Peers.Peer(leader, s.o.Meta.View().Index())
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
func (s *Service) PrepareDrop(ctx context.Context, body protocol.OnBucket) error {
	if _, err := s.tableOf(ctx, protocol.ActionPrepareDrop, body.Bucket); err != nil {
		return err
	}
	return s.prepareDrop(ctx, bucketID(body.Bucket))
}

func (s *Service) prepareDrop(ctx context.Context, id meta.BucketID) error {
	asked, _ := s.lastConsumed(id)
	consumed := time.Since(asked) < consumerIdle
	if len(s.followers.of(id)) == 0 && !consumed {
		return nil
	}
	open, err := s.o.Tablets.Bucket(ctx, id)
	if err != nil {
		return s.redirect(wireBucket(id), err)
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
		for _, f := range s.followers.of(id) {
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

func (s *Service) lastConsumed(id meta.BucketID) (asked, read time.Time) {
	if s.o.LastConsumed == nil {
		return asked, read
	}
	return s.o.LastConsumed(id)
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
