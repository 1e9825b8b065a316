package crash

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const salesTopic = "sales"

// sale is a transaction of one record.
type sale struct {
	offset      int64 // -1 unless the record was acknowledged
	commits     bool  // that was asked for
	isCommitted bool  // and acknowledged
}

// transactions is a producer of an object topic with one partition, and what it was told. It is for one goroutine at a time.
type transactions struct {
	*testing.T
	sales     map[string]*sale // by value
	producers int
}

func newTransactions(t *testing.T, addr string) *transactions {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	require.NoError(t, err)
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(limited(t), 1, -1, map[string]*string{"tidemark.storage": new("object")}, salesTopic)
	require.NoError(t, err)
	return &transactions{T: t, sales: map[string]*sale{}}
}

// run ends at its first failure. Its transactional id is never used again, so only the server can end what it leaves open.
func (x *transactions) run(ctx context.Context, addr string, random *rand.Rand) {
	x.producers++
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(salesTopic), kgo.WithContext(ctx),
		kgo.TransactionalID(fmt.Sprint("till", x.producers)), kgo.TransactionTimeout(10*time.Second))
	if err != nil {
		x.Error(err)
		return
	}
	defer client.Close()
	defer context.AfterFunc(ctx, client.Close)() // a record in flight outlasts its context
	for client.BeginTransaction() == nil {
		value, s := fmt.Sprint(len(x.sales)), &sale{offset: -1}
		x.sales[value] = s
		record, err := client.ProduceSync(ctx, kgo.StringRecord(value)).First()
		if err != nil || backoff.Sleep(ctx, time.Duration(random.IntN(200))*time.Millisecond) != nil { // so that uploads fall into transactions
			return
		}
		s.offset, s.commits = record.Offset, random.IntN(4) > 0
		if client.EndTransaction(ctx, kgo.TransactionEndTry(s.commits)) != nil {
			return
		}
		s.isCommitted = s.commits
	}
}

// check writes a record, and reads the committed ones up to it. So it fails if a transaction stays open.
func (x *transactions) check(addr string, ends map[string]int64, mayLoseRows bool) {
	ctx := limited(x.T)
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(salesTopic), kgo.ConsumeTopics(salesTopic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	require.NoError(x, err)
	defer client.Close()
	last, err := client.ProduceSync(ctx, &kgo.Record{}).First()
	require.NoError(x, err)
	shown := map[string]bool{}
	for isDone := false; !isDone; {
		fetches := client.PollFetches(ctx)
		require.NoError(x, ctx.Err(), "a transaction stays open")
		for _, record := range fetches.Records() {
			shown[string(record.Value)] = true
			isDone = isDone || record.Offset == last.Offset
		}
	}
	for value, s := range x.sales {
		require.False(x, shown[value] && !s.commits, "the aborted record at offset %d is shown", s.offset)
		// Its marker follows its record. If that is lost, the coordinator may no longer know the outcome.
		isWhole := ends == nil || s.offset+1 < ends["kafka."+salesTopic]
		if s.isCommitted && (isWhole || !mayLoseRows) {
			require.True(x, shown[value], "the committed record at offset %d", s.offset)
		}
		s.isCommitted = shown[value]
	}
}
