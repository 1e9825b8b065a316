package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"
)

// finds is [caller.has] for the lines of a search in the topic t, as an array.
func (c caller) finds(query, path, want string) {
	c.t.Helper()
	lines := strings.TrimSpace(c.expect(200, "POST topic/search?name=t", query))
	require.Equal(c.t, want, gjson.Get("["+strings.ReplaceAll(lines, "\n", ",")+"]", path).Raw, lines)
}

func TestConsole_ASearchTellsWhatTransactionsHideAndHowTheyEnded(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{}`)
	producer := c.kafka(kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
	begin := func(value string) {
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
	}
	begin("committed")
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	begin("aborted")
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	begin("open")
	c.expect(200, "POST topic/record?name=t", `{"value":"plain"}`)

	const found = "[#.record.value.data,#.record.transaction,#.done.held]"
	c.finds(`{}`, found, `[["committed"],[],[2]]`)
	c.finds(`{"since":{"0":4}}`, found, `[[],[],[2]]`)
	c.finds(`{"uncommitted":true,"oldest":true}`, found, `[["committed","aborted","open","plain"],["aborted","pending"],[0]]`)
	for offset, want := range map[int]string{0: "", 2: `"aborted"`, 4: `"pending"`, 5: ""} {
		c.has(fmt.Sprint("GET topic/record?name=t&partition=0&offset=", offset), "", "transaction", want)
	}
}

func TestConsole_ASearchTellsOfRecordsThatAreNotDue(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{"settings":{"delivery.mode":"scheduled"}}`)
	require.NoError(t, c.kafka().ProduceSync(t.Context(), &kgo.Record{Topic: "t", Timestamp: time.Now().Add(time.Hour)}).FirstErr())
	c.finds(`{}`, "[#.done.held,#.done.not_due]", `[[0],[1]]`)
}
