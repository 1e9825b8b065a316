package tablet_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

// heldUntil delays the requests of a kind to a WAL until a time.
func heldUntil(kind objstore.Op, at time.Time) faultstore.Injector {
	return func(op faultstore.Op) faultstore.Fault {
		if op.Kind != kind || !strings.Contains(op.Key+strings.Join(op.Keys, ""), "/wal/") {
			return faultstore.Fault{}
		}
		return faultstore.Fault{Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, time.Until(at)) }}
	}
}

func TestAReaderGoesPastTheFirstObjectOfAWALThatWasTrimmedAfterItsListing(t *testing.T) {
	inBucket(t, func(b bucket) {
		owner := b.open()
		log := owner.log("log", tripConfig)
		for range 140 { // more than a reader lists again
			appendCity(b.T, log, "Athens")
		}
		deletes := time.Now().Add(time.Second) // before the next periodic save, which would make the reader list
		owner.link.SetInjector(heldUntil(objstore.OpDelete, deletes))
		require.NoError(b, log.Close(b.Context()))
		owner.log("log", tripConfig, "Bergen", "Cairo")
		time.AfterFunc(time.Until(deletes)+100*time.Millisecond, owner.kill) // so that no commit follows
		reader, _ := b.reader(tablet.ReaderOptions{}, heldUntil(objstore.OpGet, deletes.Add(200*time.Millisecond)))
		require.EqualValues(b, 142, must(b.follow(reader, "log").WaitPast(b.Context(), 141, time.Minute)))
	})
}
