package tablet_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/storehistory"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

// scanLimit is less than Azure's, so that a few thousand appends fill several pages.
const scanLimit = 1200

// longHistory remembers many keys for each deleted segment of the catalog, since real saves would take too long.
type longHistory struct{ *storehistory.Store }

func (s longHistory) Delete(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		if strings.HasPrefix(key, storecatalog.Prefix) && strings.Contains(key, "/log/") {
			for i := range 15 {
				s.Remember(fmt.Sprint(key, "-", i))
			}
		}
	}
	return s.Store.Delete(ctx, keys...)
}

func requestsOf(link *faultstore.Store) (count int) {
	for _, op := range []objstore.Op{
		objstore.OpList, objstore.OpGet, objstore.OpReadRange, objstore.OpHead, objstore.OpPut, objstore.OpPutIfAbsent, objstore.OpCreate, objstore.OpDelete,
	} {
		count += link.Count(op)
	}
	return count
}

// requestsAfter runs a writer for some rounds of appends, and returns what each kind of work costs then.
func requestsAfter(t *testing.T, rounds int) (requests map[string]int) {
	requests = map[string]int{}
	inBucket(t, func(b bucket) {
		store := longHistory{storehistory.New(b.objects, scanLimit)}
		open := func() process {
			p, err := b.tryOpen(b.Context(), faultstore.New(store, nil))
			require.NoError(b, err)
			return p
		}
		writer := open()
		log := writer.log("trips", tripConfig)
		const appendsPerRound = 25
		for range rounds {
			for range appendsPerRound {
				appendCity(b.T, log, "Oslo")
			}
			require.NoError(b, log.Close(b.Context())) // uploads, and saves the catalog
			log = writer.log("trips", tripConfig)
		}
		appendCity(b.T, log, "Bergen")
		<-time.After(20 * time.Minute) // the catalog is renewed, so its length does not depend on the rounds
		appendCity(b.T, log, "Bergen")
		rows := int64(rounds*appendsPerRound + 2)

		count := func(work string, n int) {
			requests[work] = n
			maxScans := 4
			if work == "a start after a crash" { // which also looks for the WAL's first object
				maxScans++
			}
			require.LessOrEqual(b, store.Scans(), maxScans, "%s may only notice the histories of the WAL and the catalog", work)
		}
		store.Scans()
		before := requestsOf(writer.link)
		writer.log("other", tripConfig)
		count("a save of the catalog", requestsOf(writer.link)-before)

		link := faultstore.New(store, nil)
		reader, err := tablet.OpenReader(b.Context(), "", tablet.ReaderOptions{Objects: link, Logger: discard})
		require.NoError(b, err)
		count("a reader's open", requestsOf(link))
		require.Equal(b, rows, b.follow(reader, "trips").Offsets().HighWatermark)
		require.NoError(b, reader.Close())

		writer.kill()
		for _, name := range []string{"a start after a crash", "a start after a clean stop"} {
			next := open()
			require.Equal(b, rows, next.log("trips", tripConfig).Offsets().HighWatermark)
			next.log("more", tripConfig, "Oslo")
			<-time.After(time.Second / 2) // for its background work
			count(name, requestsOf(next.link))
			next.close()
		}
		require.Empty(b, walKeysWith(b, "Bergen"))
	})
	return requests
}

func walKeysWith(b bucket, text string) (keys []string) {
	for _, key := range b.keysWith(text) {
		if strings.Contains(key, "/wal/") {
			keys = append(keys, key)
		}
	}
	return keys
}

func TestDeletedObjectsAtMostDoubleTheRequests(t *testing.T) {
	sweep.OnlyWhole(t)
	t.Parallel()
	young, old := requestsAfter(t, 2), requestsAfter(t, 200)
	for work, requests := range old {
		t.Logf("%s: %d requests in a new store, %d in an old one", work, young[work], requests)
		require.LessOrEqual(t, requests, 2*young[work], work)
	}
}
