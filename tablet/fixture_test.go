package tablet_test

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tablet"
)

var (
	tripConfig  = tablet.Config{Schema: tripSchema}
	widerConfig = tablet.Config{Schema: arrow.NewSchema(append(tripSchema.Fields(), arrow.Field{Name: "note", Type: arrow.BinaryTypes.String, Nullable: true}), nil)}
	discard     = slog.New(slog.DiscardHandler)
)

// bucket is an object store in memory, on virtual time.
type bucket struct {
	*testing.T
	objects *mem.Store
}

func inBucket(t *testing.T, test func(bucket)) {
	synctest.Test(t, func(t *testing.T) { test(bucket{T: t, objects: mem.New()}) })
}

// process is an open store with its own connection to the bucket.
type process struct {
	*tablet.Store
	b    bucket
	link *faultstore.Store
}

func (b bucket) tryOpen(ctx context.Context, link *faultstore.Store) (process, error) {
	store, err := tablet.Open(ctx, "", tablet.Options{Objects: link, Logger: discard})
	p := process{Store: store, b: b, link: link}
	if err == nil {
		b.Cleanup(p.kill)
	}
	return p, err
}

func (b bucket) open() process {
	b.Helper()
	p, err := b.tryOpen(b.Context(), faultstore.New(b.objects, nil))
	require.NoError(b, err)
	return p
}

func cancelled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func (p process) kill() {
	p.link.SetInjector(faultstore.FailFrom(0, objstore.ErrTransient))
	_ = p.Close(cancelled())
}

func (p process) close() {
	p.b.Helper()
	require.NoError(p.b, p.Close(p.b.Context()))
}

// log opens a tablet, and appends a row for each city.
func (p process) log(name string, c tablet.Config, cities ...string) *tablet.Tablet {
	p.b.Helper()
	log, err := p.Tablet(p.b.Context(), name, c)
	require.NoError(p.b, err)
	for _, city := range cities {
		appendCity(p.b.T, log, city)
	}
	return log
}

// reader opens a reader, and fails the test if that tries to change the bucket.
func (b bucket) reader(o tablet.ReaderOptions, inject faultstore.Injector) (*tablet.Reader, *faultstore.Store) {
	b.Helper()
	link := faultstore.New(b.objects, inject)
	writes := link.Trace(faultstore.Writes)
	o.Objects, o.Logger = link, discard
	reader, err := tablet.OpenReader(b.Context(), "", o)
	require.NoError(b, err)
	b.Cleanup(func() {
		require.NoError(b, reader.Close())
		require.Empty(b, writes.String())
	})
	return reader, link
}

func (b bucket) follow(reader *tablet.Reader, name string) *tablet.Follower {
	b.Helper()
	follower, err := reader.Tablet(b.Context(), name)
	require.NoError(b, err)
	return follower
}

func trip(city string) arrow.RecordBatch {
	return trips(fmt.Sprintf(`[{"city": %q, "fare": 1}]`, city))
}

type readable interface {
	Offsets() tablet.Offsets
	Read(ctx context.Context, from, to int64, o tablet.ReadOptions) iter.Seq2[tablet.Batch, error]
}

func readCities(ctx context.Context, log readable, from int64) (cities []string, _ error) {
	for batch, err := range log.Read(ctx, from, tablet.End, tablet.ReadOptions{Columns: []string{"city"}}) {
		if err != nil {
			return cities, err
		}
		for i := range int(batch.Rows.NumRows()) {
			cities = append(cities, batch.Rows.Column(0).ValueStr(i))
		}
	}
	return cities, nil
}

func (b bucket) cities(log readable) []string {
	b.Helper()
	cities, err := readCities(b.Context(), log, log.Offsets().LogStart)
	require.NoError(b, err)
	return cities
}

// keysWith returns the keys of the objects that have a text.
func (b bucket) keysWith(text string) (keys []string) {
	for o, err := range objstore.Objects(b.Context(), b.objects.List, "") {
		require.NoError(b, err)
		if data, _ := b.objects.Get(b.Context(), o.Key); bytes.Contains(data, []byte(text)) { // it may just have been deleted
			keys = append(keys, o.Key)
		}
	}
	return keys
}

func delay(d time.Duration) faultstore.Fault {
	return faultstore.Fault{Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, d) }}
}

func isWALPut(op faultstore.Op) bool {
	return op.Kind == objstore.OpPutIfAbsent && strings.Contains(op.Key, "/wal/")
}
