package logstats

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/poison"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

var bucket = meta.BucketID{Table: 7, Partition: meta.NoPartition}

// fakeLogs gives every bucket the same batches.
type fakeLogs struct {
	table   *tablecatalog.Table
	batches []arrowbatch.Batch
	end     int64
	start   atomic.Int64 // -1 after a drop
}

func (l *fakeLogs) Read(_ context.Context, _ meta.BucketID, from, _ int64, _ int) ([]arrowbatch.Batch, error) {
	for i, b := range l.batches {
		if b.Header().End() > from {
			return l.batches[i : i+1], nil
		}
	}
	return nil, nil
}

func (l *fakeLogs) Start(meta.BucketID) (int64, bool) { return l.start.Load(), l.start.Load() >= 0 }

func (l *fakeLogs) Table(meta.TableID) (*tablecatalog.Table, error) { return l.table, nil }

func (l *fakeLogs) addVersion(columns string, ids ...int32) {
	l.table.Versions = append(l.table.Versions, arrowcast.Version{ID: int16(len(l.table.Versions)), Schema: arrowtest.Schema(columns), Fields: ids})
}

func (l *fakeLogs) append(t *testing.T, rows int, row string) {
	v := l.table.Newest()
	b, err := arrowbatch.Encode(arrowbatch.Header{SchemaID: v.ID, WriterID: -1, Sequence: -1}, arrowtest.Rows(t, v.Schema, strings.Repeat(row, rows)), nil, arrowbatch.LZ4)
	require.NoError(t, err)
	b.Stamp(l.end, 1, 0)
	l.batches, l.end = append(l.batches, b), b.Header().End()
}

// threeZones has n = first, first+1 and first+2, in batches that do not end with the zones, and 4 more rows.
func threeZones(t *testing.T, first int) *fakeLogs {
	l := &fakeLogs{table: &tablecatalog.Table{}}
	l.addVersion("n int32, s string", 0, 1)
	for n := first; n < first+3; n++ {
		l.append(t, ZoneRows-100, fmt.Sprintf(`[%d, "secret%[1]d"]`, n))
		l.append(t, 100, fmt.Sprintf(`[%d, null]`, n))
	}
	l.append(t, 4, `[0, ""]`)
	return l
}

func open(l *fakeLogs, dir string) *Cache {
	return New(l, Options{Dir: dir, MemoryBytes: 2000, DiskBytes: 3 * 4096, Log: slog.New(slog.DiscardHandler)})
}

// needed returns the zones of the whole log that a filter has to read.
func needed(t *testing.T, c *Cache, l *fakeLogs, text string) (zones string) {
	synctest.Wait()
	newest := l.table.Newest()
	predicate, err := filter.Compile(text, newest.Schema, time.Now())
	require.NoError(t, err)
	for from := int64(0); from < l.end; {
		n, err := c.Narrow(t.Context(), Query{Bucket: bucket, From: from, To: l.end, Filter: predicate, Columns: newest})
		require.NoError(t, err)
		for offset := n.From; offset < n.To; offset += ZoneRows {
			zones += fmt.Sprint(offset / ZoneRows)
		}
		from = n.To
	}
	return zones
}

func TestStatisticsOutliveARestartButNotARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, dir := threeZones(t, 10), t.TempDir()
		c := open(l, dir)
		require.Equal(t, "0123", needed(t, c, l, "n = 11"))
		c.Written(bucket, 0, l.end)
		c.Close()

		c = open(l, dir)
		require.Equal(t, "13", needed(t, c, l, "n = 11"))
		require.Equal(t, "023", needed(t, c, l, "n = 10 or s > 'secret11'"))
		c.Close()

		other := threeZones(t, 11)
		c = open(other, dir)
		defer c.Close()
		require.Equal(t, "0123", needed(t, c, other, "n = 11"))
		c.Summarize(bucket, 0, other.end)
		require.Equal(t, "03", needed(t, c, other, "n = 11"))
	})
}

func (l *fakeLogs) recompress(t *testing.T, codec arrowbatch.Codec) {
	for i, b := range l.batches {
		var err error
		l.batches[i], err = b.Recompress(codec)
		require.NoError(t, err)
	}
}

func TestStatisticsOutliveTheCompressionOfTheirBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, dir := threeZones(t, 10), t.TempDir()
		l.recompress(t, arrowbatch.None)
		c := open(l, dir)
		c.Written(bucket, 0, l.end)
		c.Close()
		l.recompress(t, arrowbatch.LZ4)
		c = open(l, dir)
		defer c.Close()
		require.Equal(t, "13", needed(t, c, l, "n = 11"))
	})
}

func offer(t *testing.T, c *Cache, l *fakeLogs, b arrowbatch.Batch) {
	m, err := b.Message()
	require.NoError(t, err)
	space := make([]byte, m.DecompressSpace())
	m, _, err = m.Decompress(space)
	require.NoError(t, err)
	c.Offer(bucket, b, m, l.table.Newest())
	poison.Overwrite(space)
}

func TestOfferedSummariesAreUsedOnceAndBounded(t *testing.T) {
	l := threeZones(t, 10)
	c := open(l, "")
	defer c.Close()
	for _, b := range l.batches[:4] {
		offer(t, c, l, b)
	}
	offered := func(id meta.BucketID, i int, last bool) bool { return c.offered.find(id, l.batches[i], last) != nil }
	require.False(t, offered(bucket, 0, false), "evicted")
	require.False(t, offered(meta.BucketID{Table: 8}, 1, false))
	require.True(t, offered(bucket, 1, false))
	require.True(t, offered(bucket, 1, true))
	require.False(t, offered(bucket, 1, true))
}

func TestOfferedBatchesGiveTheSameZonesAsStoredOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &fakeLogs{table: &tablecatalog.Table{}}
		l.addVersion("n int32, s string", 0, 1)
		options := Options{MemoryBytes: 1 << 20, Log: slog.New(slog.DiscardHandler)}
		offered, stored := New(l, options), New(l, options)
		defer offered.Close()
		defer stored.Close()
		for i, n := range []int64{100, 2*ZoneRows + 7, ZoneRows - 107, ZoneRows, 1, ZoneRows + 50, 300, ZoneRows, ZoneRows} {
			from := l.end
			var rows strings.Builder
			for offset := from; offset < from+n; offset++ {
				fmt.Fprintf(&rows, `[%d, "%[1]d"]`, offset)
			}
			l.append(t, 1, rows.String())
			if i != 4 {
				offer(t, offered, l, l.batches[i])
			}
			if i == 7 { // between an offer and its use
				l.addVersion("n float64, s string", 0, 1)
			}
			offered.Written(bucket, from, l.end)
			stored.Written(bucket, from, l.end)
			synctest.Wait()
		}
		want := stored.cached(pageOf(bucket, 0), nil).zones
		require.Len(t, want, int(l.end/ZoneRows))
		require.Equal(t, want, offered.cached(pageOf(bucket, 0), nil).zones)
	})
}

func TestDamagedFileCountsAsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, dir := threeZones(t, 10), t.TempDir()
		c := open(l, dir)
		c.Written(bucket, 0, l.end)
		c.Close()
		require.NoError(t, os.Truncate(c.path(pageOf(bucket, 0)), fileHeaderSize+5))
		c = open(l, dir)
		defer c.Close()
		require.Equal(t, "0123", needed(t, c, l, "n = 11"))
	})
}

func TestStatisticsFollowSchemaChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := threeZones(t, 10)
		c := open(l, "")
		defer c.Close()
		c.Written(bucket, 0, l.end)
		synctest.Wait()
		l.addVersion("renamed int64, n string", 0, 2)
		require.Equal(t, "23", needed(t, c, l, "renamed > 11"))
		require.Equal(t, "3", needed(t, c, l, "n is not null"))
		require.Equal(t, "0123", needed(t, c, l, "n is null"))

		l.table.Versions[1].Initials = map[int32]arrowcast.Initial{2: {Since: 1, Value: []byte("default")}}
		require.Equal(t, "0123", needed(t, c, l, "n = 'default'"))
	})
}

func TestValuesOfDeletedRowsLeaveTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, dir := threeZones(t, 10), t.TempDir()
		c := open(l, dir)
		defer c.Close()
		c.Written(bucket, 0, l.end)
		synctest.Wait()
		l.start.Store(1)
		<-time.After(sweepInterval + time.Second)
		saved, err := os.ReadFile(c.path(pageOf(bucket, 0)))
		require.NoError(t, err)
		require.NotContains(t, string(saved), "secret10")
		require.Equal(t, "023", needed(t, c, l, "n = 12"))

		l.start.Store(-1)
		<-time.After(sweepInterval)
		require.NoFileExists(t, c.path(pageOf(bucket, 0)))
	})
}

func TestMemoryAndDiskAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, dir := threeZones(t, 10), t.TempDir()
		c := open(l, dir)
		for n := range int32(20) {
			c.Written(meta.BucketID{Table: 1, Bucket: n}, 0, l.end)
		}
		<-time.After(sweepInterval + time.Second)
		c.Close()
		require.LessOrEqual(t, c.pages.Cost(), c.o.MemoryBytes)
		files, err := filepath.Glob(filepath.Join(dir, "*"))
		require.NoError(t, err)
		require.Len(t, files, 3)
	})
}

func TestAMalformedBatchCostsOnlyItsZonesAndIsReadOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := threeZones(t, 10)
		plain, err := l.batches[2].Recompress(arrowbatch.None)
		require.NoError(t, err)
		copy(plain[bytes.Index(plain, []byte{16, 0, 0, 0, 24, 0, 0, 0, 32, 0, 0, 0}):], []byte{0, 0, 0, 64}) // an offset of a text
		l.batches[2] = plain
		var logged bytes.Buffer
		failures := new(failing.Tracker)
		c := New(l, Options{MemoryBytes: 2000, Log: slog.New(slog.NewTextHandler(&logged, nil)), Failures: failures})
		defer c.Close()
		for range 2 {
			c.Summarize(bucket, 0, l.end)
			require.Equal(t, "13", needed(t, c, l, "n = 99"))
		}
		require.Equal(t, 1, strings.Count(logged.String(), "gets no statistics"))

		<-time.After(saveInterval + time.Second)
		require.Len(t, failures.List(), 1)
		l.start.Store(2 * ZoneRows)
		<-time.After(saveInterval)
		require.Empty(t, failures.List())
	})
}

func TestOutlinesOfPackedColumnsSkipZonesAndMissNoRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &fakeLogs{table: &tablecatalog.Table{}}
		l.addVersion("n int32, s string, few string, unique string", 0, 1, 2, 3)
		schema := l.table.Newest().Schema
		var text strings.Builder
		for row := range 5 * ZoneRows {
			zone, few := row/ZoneRows, fmt.Sprintf(`"%d"`, row%100)
			switch {
			case zone == 1 || row == 2*ZoneRows+5:
				few = "null"
			case row == 3*ZoneRows+5:
				few = `"rare"`
			}
			fmt.Fprintf(&text, `[%d, "day %02d", %s, "%x"]`, row, row/512, few, row*row)
		}
		m, err := arrowbatch.NewMessage(arrowtest.Rows(t, schema, text.String()), arrowbatch.Packed)
		require.NoError(t, err)
		checked, err := m.CheckPacked(schema, func(int) bool { return false }, nil)
		require.NoError(t, err)
		require.Equal(t, []string{"unique"}, arrowcast.Names(checked.Unpacked.Schema()))
		b, err := arrowbatch.Assemble(arrowbatch.Header{WriterID: -1, Sequence: -1}, m, nil)
		require.NoError(t, err)
		clear(b[arrowbatch.HeaderSize:]) // so that the statistics can come only from the offer
		l.batches, l.end = []arrowbatch.Batch{b}, m.Rows

		c := New(l, Options{MemoryBytes: 1 << 20, Log: slog.New(slog.DiscardHandler)})
		defer c.Close()
		c.OfferChecked(bucket, b, checked, l.table.Newest())
		c.Written(bucket, 0, l.end)
		for filter, want := range map[string]string{
			"n = 4095": "0", "n = 4096": "1", "n > 20479": "", "s = 'day 20'": "2", "s < 'day 00'": "",
			"few is null": "12", "few is not null": "0234", "few > 'z'": "", `"unique" > 'g'`: "",
		} {
			require.Equal(t, want, needed(t, c, l, filter), filter)
		}
		require.Contains(t, needed(t, c, l, "few = 'rare'"), "3")
	})
}
