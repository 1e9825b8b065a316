package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestNeitherAConsumerNorAScrapeOpensAnIdleChangelog(t *testing.T) {
	m := nodetest.New(t)
	m.Config.Tables.Flight.Listen = nodetest.FreePort()
	tables, err := tableclient.Dial(m.Start().Addrs().Flight.String())
	require.NoError(t, err)
	defer func() { _ = tables.Close() }()
	schema := arrowtest.Schema("day int64")
	_, err = tables.CreateTable(t.Context(), "t", schema, protocol.Options{PrimaryKey: []string{"day"}, PartitionBy: []string{"day"}})
	require.NoError(t, err)
	w, err := tables.NewWriter(t.Context(), "t", tableclient.WriterOptions{})
	require.NoError(t, err)
	require.NoError(t, errors.Join(w.Write(arrowtest.Rows(t, schema, "[1] [2]")), w.Close()))
	m.Stop()
	m.Start()

	require.Eventually(t, func() bool { // until the first sweep, a consumer opens the bucket
		return metric(t, m, "tidemark_tablet_size_bytes") != "tidemark_tablet_size_bytes 0\n"
	}, time.Minute, 10*time.Millisecond)
	require.Len(t, newTopicUser(t, m.Addr()).consumer("default.t").poll(2), 2)
	for range 2 {
		require.Equal(t, "tidemark_tablet_opening_buckets 0\n", metric(t, m, "tidemark_tablet_opening_buckets"))
		require.Equal(t, "tidemark_tablet_open_buckets 0\n", metric(t, m, "tidemark_tablet_open_buckets"))
	}
}
