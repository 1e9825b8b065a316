package wal

import (
	"context"
	"sync"

	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
	"github.com/tidemark-io/tidemark/objstore"
)

// ReadAhead reads objects and passes them to each in order, while the following ones are read: as many as fit into
// budget bytes, at least one (WAL-25). each owns the bytes. A missing object is ErrVanished. It returns at the first
// error, once no read is in flight any more.
func ReadAhead(
	ctx context.Context, store objstore.Store, objects []Object, budget int64,
	each func(o Object, data []byte) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	var reads sync.WaitGroup
	defer reads.Wait()
	defer cancel()

	type answer struct {
		data []byte
		err  error
	}
	var ahead []chan answer // of the objects that are being read or wait for each
	left := objects
	for _, o := range objects {
		for len(left) > 0 && (len(ahead) == 0 || left[0].Size <= budget) {
			next := left[0]
			answers := make(chan answer, 1)
			ahead, left, budget = append(ahead, answers), left[1:], budget-next.Size
			reads.Go(func() {
				var a answer
				a.err = pace.Retry(ctx, func() (err error) { a.data, err = store.Get(ctx, next.Key); return err })
				answers <- a
			})
		}
		a := <-ahead[0]
		if a.err != nil {
			return vanished(o.Key, a.err)
		}
		if err := each(o, a.data); err != nil {
			return err
		}
		ahead, budget = ahead[1:], budget+o.Size
	}
	return nil
}
