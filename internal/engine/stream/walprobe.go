package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/objstore"
)

// A listing costs as much as the WAL is long, and not every store can begin one at a key. So a follower of a long WAL probes instead: it
// asks for the keys of the next windows, until one is missing. The result is treated like a listing that lacks the other objects.

const (
	// shortWAL is the number of objects up to which a WAL is listed, which finds any number of new ones in one round trip.
	shortWAL = 128
	// probeGrowth is how many times more windows each round of probes asks for than the one before.
	probeGrowth = 4
)

// walLook is the objects that a follower has found in a WAL.
type walLook struct {
	objects []objstore.Info
	isProbe bool   // objects has only consecutive windows
	view    uint64 // the index of the tail's view at the time of a probe
}

// look finds the objects that may continue the log.
func (t *walTail) look(ctx context.Context) (walLook, error) {
	if t.length > shortWAL {
		objects, err := t.probe(ctx)
		if err != nil || len(objects) < objstore.MaxPage { // a follower that is further behind is faster with a listing
			return walLook{objects: objects, isProbe: true, view: t.view.Index()}, err
		}
	}
	objects, err := wal.ListFrom(ctx, t.store, t.prefix, t.node.WALEpoch, t.node.WALStart)
	if err != nil {
		return walLook{}, err
	}
	slices.SortFunc(objects, func(a, b objstore.Info) int { return cmp.Compare(a.Key, b.Key) }) // to compare it with the next listing
	t.length = len(objects)
	return walLook{objects: objects}, nil
}

// probe returns the objects from the next window to the first missing one, or about a page of them.
func (t *walTail) probe(ctx context.Context) (objects []objstore.Info, _ error) {
	for width := 1; len(objects) < objstore.MaxPage; width = min(width*probeGrowth, wal.HeaderReaders) {
		first := t.next + int64(len(objects))*format.Window
		infos, errs := make([]objstore.Info, width), make([]error, width)
		if err := parallel.Each(ctx, width, width, func(i int) { infos[i], errs[i] = t.head(ctx, first+int64(i)*format.Window) }); err != nil {
			return nil, err
		}
		for i, err := range errs {
			if errors.Is(err, objstore.ErrNotFound) {
				return objects, nil
			}
			if err != nil {
				return nil, err
			}
			objects = append(objects, infos[i])
		}
		if t.isEnded && objects[0].Size == wal.FenceSize { // nothing beyond the fence counts
			break
		}
	}
	return objects, nil
}

func (t *walTail) head(ctx context.Context, window int64) (info objstore.Info, err error) {
	key := t.prefix.Key(format.WALKey{Epoch: t.node.WALEpoch, Start: window})
	err = pace.Retry(ctx, func() error {
		info, err = t.store.Head(ctx, key)
		return err
	})
	return info, err
}

// checkEnd follows [walTail.extend]. It returns [wal.ErrVanished], and makes the next look a listing, if a probe may have stopped at a
// window whose object was deleted and not at the end of the log.
//
// The writer deletes an object only when all records before it are committed, and the view is newer than the probe. So while the view
// lacks a record of the tail, no later object was deleted. Otherwise the object before the next window tells, since the writer deletes
// it in the same step or earlier. If only that delete is late, the follower lags until it is done or the view changes. The log's first
// object tells nothing, since it is never deleted.
func (t *walTail) checkEnd(ctx context.Context, found walLook) error {
	if !found.isProbe {
		return nil
	}
	if t.length > 0 && len(t.records) > 0 { // a new tail has no length, and the probe was for the former one
		return nil
	}
	if t.length > 0 && t.view.Index() == found.view && t.next-format.Window > t.node.WALStart {
		_, err := t.head(ctx, t.next-format.Window)
		if !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
	}
	t.length = 0
	return fmt.Errorf("%w: the log may continue after deleted objects", wal.ErrVanished)
}
