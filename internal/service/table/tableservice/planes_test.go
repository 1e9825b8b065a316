package tableservice

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// writeAs writes rows as a client does that sends them with a codec.
func (r *rig) writeAs(codec arrowbatch.Codec, text string) {
	sent, err := arrowbatch.NewMessage(arrowtest.Rows(r.t, dayAndN, text), codec)
	require.NoError(r.t, err)
	plain, received, err := sent.Decompress(make([]byte, sent.DecompressSpace()))
	require.NoError(r.t, err)
	rows, err := plain.Decode(dayAndN)
	require.NoError(r.t, err)
	w := r.tableWriter()
	require.NoError(r.t, w.Write(r.ctx, Input{Rows: rows, Received: received}))
	require.NoError(r.t, w.Flush())
}

// storedCodec restarts the node, and returns the codec of the first batch.
func (r *rig) storedCodec() arrowbatch.Codec {
	r.node.Restart()
	r.startService()
	bucket, err := r.node.Host.Bucket(r.ctx, bucketID(r.firstBucket()))
	require.NoError(r.t, err)
	defer bucket.Release()
	read, err := bucket.Log.Read(r.ctx, logtablet.ReadRequest{To: math.MaxInt64, MaxBytes: 1})
	require.NoError(r.t, err)
	m, err := read.Batches[0].Message()
	require.NoError(r.t, err)
	return m.Codec
}

func numberedRows(from, to int) (rows []string) {
	for n := from; n < to; n++ {
		rows = append(rows, fmt.Sprintf("[1,%d]", n))
	}
	return rows
}

func TestOnlyWhatTheNodeCompressesByDefaultGetsItsOwnCodecs(t *testing.T) {
	const none, lz4, zstd, planes, packed = arrowbatch.None, arrowbatch.LZ4, arrowbatch.Zstd, arrowbatch.Planes, arrowbatch.Packed
	key := []string{"day"}
	rows := numberedRows(0, 1000)
	for name, c := range map[string]struct {
		options    protocol.Options
		sent, want arrowbatch.Codec
	}{
		"uncompressed":           {protocol.Options{}, none, packed},
		"packed, for the table":  {protocol.Options{}, packed, packed},
		"changelog of packed":    {protocol.Options{PrimaryKey: key}, packed, planes},
		"zstd":                   {protocol.Options{}, zstd, zstd},
		"byte planes":            {protocol.Options{}, planes, zstd},
		"changelog of planes":    {protocol.Options{PrimaryKey: key}, planes, planes},
		"lz4":                    {protocol.Options{}, lz4, lz4},
		"split among buckets":    {protocol.Options{Buckets: 2, BucketKey: []string{"n"}}, zstd, packed},
		"changelog":              {protocol.Options{PrimaryKey: key}, none, planes},
		"changelog of zstd":      {protocol.Options{PrimaryKey: key}, zstd, planes},
		"a table that says zstd": {protocol.Options{Compression: "zstd"}, none, zstd},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &rig{node: hosttest.Start(t, meta.NewestLevel), t: t, ctx: t.Context()}
			r.startService()
			_, err := r.node.Catalog.Create(r.ctx, "t", dayAndN, c.options)
			require.NoError(t, err)
			r.writeAs(c.sent, strings.Join(rows, " "))
			require.Equal(t, c.want, r.storedCodec(), name)
			if c.options.PrimaryKey != nil {
				require.Equal(t, `[1,998,"+U"] [1,998,"-U"] [1,999,"+U"]`, r.read(flightrpc.Selection{Changes: true, Filter: "n >= 998"}), name)
				return
			}
			require.ElementsMatch(t, rows[990:], strings.Fields(r.read(flightrpc.Selection{Filter: "n >= 990"})), name)
			require.ElementsMatch(t, rows, strings.Fields(r.read(flightrpc.Selection{})), name)
		})
	}
}

func TestATableWithBytePlanesStoresBatchesAsTheyAreSent(t *testing.T) {
	rows := numberedRows(0, 1000)
	for _, sent := range []arrowbatch.Codec{arrowbatch.LZ4, arrowbatch.Zstd, arrowbatch.Planes} {
		synctest.Test(t, func(t *testing.T) {
			r := &rig{node: hosttest.Start(t, meta.LevelRelease090), t: t, ctx: t.Context()}
			r.startService()
			_, err := r.node.Catalog.Create(r.ctx, "t", dayAndN, protocol.Options{BytePlanes: true})
			require.NoError(t, err)
			r.writeAs(sent, strings.Join(rows, " "))
			require.Equal(t, sent, r.storedCodec())
			require.ElementsMatch(t, rows, strings.Fields(r.read(flightrpc.Selection{})), sent)
		})
	}
}

func TestMaxBytesCountsPackedColumnsAsTheyAreSent(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		for range 3 {
			r.writeAs(arrowbatch.None, strings.Join(numberedRows(0, 1000), " "))
		}
		require.Equal(t, arrowbatch.Packed, r.storedCodec())
		require.Len(t, r.scan(flightrpc.Scan{Op: flightrpc.OpScan, Bucket: r.firstBucket(), MaxBytes: 40_000}).batches, 2)
	})
}

// writePacked sends rows to the first bucket as the Go client does, and reports whether they were stored without decoding.
func (r *rig) writePacked(rows []string) bool {
	m, err := arrowbatch.NewMessage(arrowtest.Rows(r.t, dayAndN, strings.Join(rows, " ")), arrowbatch.Packed)
	require.NoError(r.t, err)
	command := flightrpc.Put{Op: flightrpc.OpAppend, Bucket: new(r.firstBucket()), SchemaID: new(int16(0))}
	w, err := r.Writes.OpenWriter(r.ctx, command, dayAndN, WriterOptions{})
	require.NoError(r.t, err)
	isTaken, err := w.WritePacked(r.ctx, m, flightrpc.PutBatch{}, nil)
	require.NoError(r.t, err)
	require.NoError(r.t, w.Close())
	return isTaken
}

func TestPackedColumnsAreStoredAsTheyAreSentOnlyInAPlainLog(t *testing.T) {
	rows := numberedRows(0, 1000)
	for name, c := range map[string]struct {
		options protocol.Options
		isTaken bool
	}{
		"a log":                  {protocol.Options{}, true},
		"rows of other buckets":  {protocol.Options{Buckets: 2, BucketKey: []string{"n"}}, false},
		"a primary key":          {protocol.Options{PrimaryKey: []string{"n"}}, false},
		"a table that says zstd": {protocol.Options{Compression: "zstd"}, false},
	} {
		run(t, c.options, func(t *testing.T, r *rig) {
			require.Equal(t, c.isTaken, r.writePacked(rows), name)
			if !c.isTaken {
				require.Empty(t, r.read(flightrpc.Selection{}), name)
				return
			}
			require.Equal(t, arrowbatch.Packed, r.storedCodec())
			require.Equal(t, rows, strings.Fields(r.read(flightrpc.Selection{})))
		})
	}
}

func TestNothingIsStoredPackedWhileANodeMayBeOfAnEarlierRelease(t *testing.T) {
	for _, sent := range []arrowbatch.Codec{arrowbatch.None, arrowbatch.Packed} {
		synctest.Test(t, func(t *testing.T) {
			r := &rig{node: hosttest.Start(t, meta.LevelRelease0110), t: t, ctx: t.Context()}
			r.startService()
			_, err := r.node.Catalog.Create(r.ctx, "t", dayAndN, protocol.Options{})
			require.NoError(t, err)
			r.Writes.newWriterID = func(context.Context) (int64, error) { return 1, nil }
			writer, err := r.Writes.InitWriter(r.ctx)
			require.NoError(t, err)
			require.False(t, writer.MayPack)
			require.False(t, r.writePacked(numberedRows(0, 1000)))
			r.writeAs(sent, strings.Join(numberedRows(0, 1000), " "))
			require.Equal(t, arrowbatch.Planes, r.storedCodec())
		})
	}
}
