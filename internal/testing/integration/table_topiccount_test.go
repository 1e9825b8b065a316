package integration

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (f *tableFixture) countRows(topic string, selection flightrpc.Selection) (counted protocol.Counted) {
	body, err := json.Marshal(flightrpc.CountRows{Name: "kafka." + topic, Selection: selection})
	require.NoError(f.t, err)
	stream, err := f.plain.DoAction(f.ctx, &flight.Action{Type: flightrpc.ActionCountRows, Body: body})
	require.NoError(f.t, err)
	result, err := stream.Recv()
	require.NoError(f.t, err)
	require.NoError(f.t, json.Unmarshal(result.Body, &counted))
	return counted
}

// requireCounts waits until a topic has so many rows, and compares the count of each range below an offset with its read.
func (f *tableFixture) requireCounts(topic string, rows int, end int64) {
	f.t.Helper()
	var offsets []string
	require.Eventually(f.t, func() bool {
		r, err := f.Read(f.ctx, "kafka."+topic, tableclient.ReadOptions{Columns: []string{"offset"}})
		require.NoError(f.t, err)
		defer r.Release()
		offsets = strings.Fields(f.next(r, -1))
		return len(offsets) == rows
	}, patience, poll)
	whole := f.countRows(topic, flightrpc.Selection{})
	require.EqualValues(f.t, rows, whole.Rows)
	require.Zero(f.t, whole.RowsRead)
	for from := range end {
		for to := from + 1; to <= end; to++ {
			var want int64
			for _, text := range offsets {
				if offset, _ := strconv.ParseInt(strings.Trim(text, "[]"), 10, 64); from <= offset && offset < to {
					want++
				}
			}
			require.Equal(f.t, want, f.countRows(topic, flightrpc.Selection{Offset: &from, To: &to}).Rows, "%s from %d to %d", topic, from, to)
		}
	}
}

func TestTable_ATopicIsCountedWithoutReadingRecords(t *testing.T) {
	m := nodetest.New(t)
	m.Config.Cleaner.Backoff = poll
	f := startTablesOn(t, m)
	connect := func(options ...kgo.Opt) *kgo.Client {
		client, err := kgo.NewClient(append(options, kgo.SeedBrokers(m.Addr()), kgo.ManualFlushing())...)
		require.NoError(t, err)
		t.Cleanup(client.Close)
		return client
	}
	plain, transactional := connect(), connect(kgo.TransactionalID("x"))
	admin := kadm.NewClient(plain)
	create := func(topic string, settings map[string]*string) {
		_, err := admin.CreateTopic(f.ctx, 1, 1, settings, topic)
		require.NoError(t, err)
	}
	produce := func(client *kgo.Client, topic, keys string, at time.Time) {
		for _, key := range keys {
			client.Produce(f.ctx, &kgo.Record{Topic: topic, Key: fmt.Append(nil, key), Value: []byte("v"), Timestamp: at}, nil)
		}
		require.NoError(t, client.Flush(f.ctx))
	}

	create("object", map[string]*string{"tidemark.storage": new("object")})
	produce(plain, "object", "abc", time.Now())
	f.requireCounts("object", 3, 3)

	create("scheduled", map[string]*string{"delivery.mode": new("scheduled")})
	produce(plain, "scheduled", "ab", time.Now().Add(-time.Minute))
	produce(plain, "scheduled", "c", time.Now().Add(30*time.Minute))
	f.requireCounts("scheduled", 2, 2)

	create("transactions", nil)
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit, kgo.TryAbort} {
		require.NoError(t, transactional.BeginTransaction())
		produce(transactional, "transactions", "ab", time.Now())
		produce(plain, "transactions", "c", time.Now())
		require.NoError(t, transactional.EndTransaction(f.ctx, commit))
	}
	require.NoError(t, transactional.BeginTransaction())
	produce(transactional, "transactions", "a", time.Now())
	f.requireCounts("transactions", 5, 12)

	create("compacted", map[string]*string{"min.cleanable.dirty.ratio": new("0")})
	produce(plain, "compacted", "abacb", time.Now().Add(-time.Minute))
	produce(plain, "compacted", "dd", time.Now().Add(-time.Minute))
	f.requireCounts("compacted", 7, 7)
	_, err := admin.AlterTopicConfigs(f.ctx, []kadm.AlterConfig{
		{Name: "cleanup.policy", Value: new("compact")}, {Name: "segment.ms", Value: new("1")},
	}, "compacted")
	require.NoError(t, err)
	produce(plain, "compacted", "e", time.Now())
	f.requireCounts("compacted", 5, 8)
}
