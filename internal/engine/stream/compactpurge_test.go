package stream

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

// requireErased checks that the store holds every live record and none below a stream's start.
func (d *depot) requireErased() {
	d.Helper()
	d.verify()
	d.cleanAll()
	for _, key := range d.keys() {
		data, err := d.base.Get(d.Context(), key)
		require.NoError(d, err)
		_, records, err := format.DecodeObject(key, data)
		if err != nil {
			continue // a composite
		}
		for _, r := range records {
			row, exists := d.metadata.View().Stream(r.Stream)
			require.True(d, exists && r.End() > row.Start, "%s holds stream %d at %d", key, r.Stream, r.Base)
		}
	}
}

func TestPurgeErasesTrimmedRecordsFromEveryKindOfObject(t *testing.T) {
	for name, store := range map[string]func(*depot){
		"stream object":     func(d *depot) { d.object(run{0, 12, 30}) },
		"lone stream set":   func(d *depot) { d.set(run{0, 12, 30}, run{1, 2, 30}) },
		"merged stream set": func(d *depot) { d.set(run{0, 6, 30}, run{1, 2, 30}); d.set(run{0, 6, 30}, run{1, 2, 30}) },
		"composite": func(d *depot) {
			for range 2 {
				d.object(run{0, 6, 60})
			}
			d.objectRound(d.compactor(func(c *compactConfig) { c.minorBytes = 1 }), 0, true)
			require.True(d, d.objects(0)[0].Attributes.IsComposite())
		},
	} {
		t.Run(name, func(t *testing.T) {
			inDepot(t, 2, func(d *depot) {
				store(d)
				c := d.compactor(func(c *compactConfig) { c.forceSplitAge = 0 })
				// In a record, between records, between blocks, between components, and everything.
				for _, start := range []int64{1, 3, 7, 12, 18, 28, 36} {
					d.trim(0, start)
					require.NoError(d, c.roundNow(d.Context()))
					d.requireErased()
					d.done = nil
					require.NoError(d, c.roundNow(d.Context()))
					require.Empty(d, d.done, "nothing is rewritten twice")
				}
				require.Empty(d, d.failures)
			})
		})
	}
}

func TestPurgeErasesADeletedStreamFromAStreamSet(t *testing.T) {
	inDepot(t, 2, func(d *depot) {
		d.set(run{0, 2, 30}, run{1, 2, 30})
		d.deleteStream(0)
		require.NoError(d, d.compactor().roundNow(d.Context()))
		d.requireErased()
	})
}

func TestPurgeCopiesOnlyTheFirstComponent(t *testing.T) {
	inDepot(t, 1, func(d *depot) {
		d.object(run{0, 20, 100})
		second := d.object(run{0, 20, 100})
		d.objectRound(d.compactor(), 0, true)
		d.trim(0, 3)
		require.NoError(d, d.compactor().purgeStream(d.Context(), d.streams[0]))
		d.requireErased()
		require.Contains(d, d.keys(), format.DataKey(format.DefaultNamespace, second))
	})
}

// olderCatalog takes no new components.
type olderCatalog struct{ catalog.Catalog }

func (o olderCatalog) CompactStream(ctx context.Context, n catalog.Node, c catalog.StreamCompaction) error {
	if slices.ContainsFunc(c.Sources, o.View().IsPrepared) {
		return catalog.ErrInvalidArgument
	}
	return o.Catalog.CompactStream(ctx, n, c)
}

func TestPurgeReleasesWholeComponentsIfTheCatalogTakesNoNewOnes(t *testing.T) {
	inDepot(t, 1, func(d *depot) {
		first := d.object(run{0, 20, 100})
		d.object(run{0, 20, 100})
		d.objectRound(d.compactor(), 0, true)
		d.trim(0, 66)
		c := d.compactor()
		c.catalog = olderCatalog{c.catalog}
		require.NoError(d, c.purgeStream(d.Context(), d.streams[0]))
		d.verify()
		d.cleanAll()
		require.NotContains(d, d.keys(), format.DataKey(format.DefaultNamespace, first))

		require.NoError(d, d.compactor().purgeStream(d.Context(), d.streams[0]))
		d.requireErased()
	})
}

// holds reports whether any object of a store contains text.
func holds(t testingT, store objstore.Store, text string) bool {
	for info, err := range objstore.Objects(t.Context(), store.List, "") {
		require.NoError(t, err)
		data, err := store.Get(t.Context(), info.Key)
		require.NoError(t, err)
		if bytes.Contains(data, []byte(text)) {
			return true
		}
	}
	return false
}

func TestTrimmedRecordsLeaveAnIdleStoreWithinAnHour(t *testing.T) {
	for streams := 1; streams <= 2; streams++ { // a stream object; a stream-set object
		t.Run(fmt.Sprint(streams), func(t *testing.T) {
			runCluster(t, func(c *cluster) {
				c.config = DefaultConfig()
				p := c.start(5)
				defer p.close()
				first, err := p.CreateStreams(c.Context(), streams)
				require.NoError(c, err)
				var s *Stream
				for i := range streams {
					s, err = p.OpenStream(c.Context(), first+catalog.StreamID(i), 0)
					require.NoError(c, err)
					for _, text := range []string{"secret", "public"} {
						_, err := s.Append(c.Context(), 1, fmt.Appendf(nil, "%s of %d", text, streams-i))
						require.NoError(c, err)
					}
				}
				require.NoError(c, s.Trim(c.Context(), 1))
				require.True(c, holds(c, p.Engine.options.Data, "secret of 1"))
				c.pass(45 * time.Minute)
				require.False(c, holds(c, p.Engine.options.Data, "secret of 1"))
				require.False(c, holds(c, p.Engine.options.WAL, "secret"))
				require.True(c, holds(c, p.Engine.options.Data, "public of 1"))
			})
		})
	}
}

func TestBarriersDoNotGrowTheWAL(t *testing.T) {
	runCluster(t, func(c *cluster) {
		p := c.start(5)
		s := p.stream()
		barriers := func() {
			for range 20 {
				ack, err := s.Barrier()
				require.NoError(c, err)
				require.NoError(c, ack.Wait(c.Context()))
			}
			c.pass(time.Second)
		}
		barriers()
		require.LessOrEqual(c, len(c.walKeys(5)), 3)

		c.appendMany(s, 1)
		barriers()
		p.kill()
		next := c.start(5)
		defer next.close()
		require.Equal(c, 1, next.events.recovered().Records, "barriers trim nothing that is not committed")
	})
}
