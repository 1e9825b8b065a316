package statementmodel

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/tableclient"
)

// contents is the result of a read.
type contents struct {
	// table is the id of the table, if it has rows.
	table uint64
	rows  []storedRow
}

type storedRow struct {
	row
	partition, bucket, offset int64
}

func (c *contents) rowsOf(owner int64) (rows []row) {
	for _, r := range c.rows {
		if r.owner == owner {
			rows = append(rows, r.row)
		}
	}
	return rows
}

func (m *model) read(name string) (*contents, error) {
	ctx, cancel := context.WithTimeout(m.ctx, patience)
	defer cancel()
	reader, err := m.flight.Read(ctx, name, tableclient.ReadOptions{})
	if err != nil {
		return nil, err
	}
	defer reader.Release()
	var all contents
	for reader.Next() {
		batch, bucket := reader.RecordBatch(), reader.Bucket()
		all.table = bucket.Table
		for i := range int(batch.NumRows()) {
			value := func(column int) int64 { return batch.Column(column).(*array.Int64).Value(i) }
			r := storedRow{row: row{id: value(0), owner: value(1), part: value(2), n: value(3)}, partition: -1, bucket: int64(bucket.Bucket)}
			r.offset = reader.Batch().BaseOffset + int64(i)
			if bucket.Partition != nil {
				r.partition = *bucket.Partition
			}
			all.rows = append(all.rows, r)
		}
	}
	return &all, reader.Err()
}

// check is for a table that nobody changes any more.
func (m *model) check(t *table) {
	stored, err := m.read(t.name)
	require.NoError(m.t, err)
	want := slices.Concat(t.written[:]...)
	for _, c := range t.clients {
		c.verify(stored)
		want = append(want, c.rows...)
	}
	var got []row
	for _, r := range stored.rows {
		got = append(got, r.row)
	}
	require.Equal(m.t, sortedLines(want), sortedLines(got), t.name)

	names, err := m.flight.ListTables(m.ctx, "")
	require.NoError(m.t, err)
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, t.name+"__old_") })
	require.LessOrEqual(m.t, len(names), 1, "the old tables %v", names)

	if t.options.Lake {
		loaded := m.loadLake(t)
		require.Equal(m.t, t.lakeUUID, loaded.Metadata.UUID, "the lake of %s", t.name)
		lake := laketest.Open(m.t, m.Store, strings.TrimPrefix(loaded.Location, m.StoreURL))
		require.ElementsMatch(m.t, sortedLines(want), lake.Lines(lake.Current()), "the lake of %s", t.name)
	}
	if m.HasWorkers {
		m.checkView(t, want)
	}
}

func sortedLines(rows []row) (lines []string) {
	for _, r := range rows {
		lines = append(lines, r.String())
	}
	slices.Sort(lines)
	return lines
}

type loadedLake struct {
	Location string `json:"metadata-location"`
	Metadata struct {
		UUID string `json:"table-uuid"`
	} `json:"metadata"`
}

// loadLake asks the catalog as an engine does, which makes the lake current.
func (m *model) loadLake(t *table) (loaded loadedLake) {
	url := "http://" + m.Nodes[0].HTTP + "/iceberg/v1/namespaces/default/tables/" + t.name
	require.EventuallyWithT(m.t, func(try *assert.CollectT) {
		request, err := http.NewRequestWithContext(m.ctx, http.MethodGet, url, nil)
		require.NoError(try, err)
		request.Close = true
		answer, err := http.DefaultClient.Do(request)
		require.NoError(try, err)
		defer func() { _ = answer.Body.Close() }() // it has been read
		require.Equal(try, http.StatusOK, answer.StatusCode)
		require.NoError(try, json.NewDecoder(answer.Body).Decode(&loaded))
	}, patience, pace)
	return loaded
}

func (m *model) checkView(t *table, rows []row) {
	counts, totals := map[int64]int64{}, map[int64]int64{}
	for _, r := range rows {
		counts[r.owner]++
		totals[r.owner] += r.n
	}
	var want []string
	for owner, count := range counts {
		want = append(want, fmt.Sprintf("[%d,%d,%d]", owner, count, totals[owner]))
	}
	require.EventuallyWithT(m.t, func(try *assert.CollectT) {
		reader, err := m.flight.Read(m.ctx, t.viewName(), tableclient.ReadOptions{Columns: []string{"owner", "row_count", "total"}})
		require.NoError(try, err)
		defer reader.Release()
		var got []string
		for reader.Next() {
			got = append(got, arrowtest.Lines(reader.RecordBatch())...)
		}
		require.NoError(try, reader.Err())
		require.ElementsMatch(try, want, got, t.viewName())
	}, patience, time.Second)
}
