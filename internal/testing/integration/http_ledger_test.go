package integration

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
)

// httpWriter sends one record after another in the REST Proxy's form, whose answer has the offset.
type httpWriter struct {
	client *http.Client
	urls   []string
	book   *ledger.Ledger
	number int
}

// run sends each record with an idempotency key until it is acknowledged, and then once more to the next node.
func (w httpWriter) run(ctx context.Context) {
	for seq, try := 0, 0; ctx.Err() == nil; seq++ {
		id := fmt.Sprintf("w%d-%d", w.number, seq)
		for acks := 0; acks < 2 && ctx.Err() == nil; try++ {
			stored := w.send(ctx, w.urls[try%len(w.urls)], id)
			switch {
			case stored == nil:
				_ = backoff.Sleep(ctx, 10*time.Millisecond)
				continue
			case acks == 0:
				w.book.Acknowledged(stored)
			default:
				w.book.Seen(stored) // it must have the same offset
			}
			acks++
		}
	}
}

// send returns nil unless the record is acknowledged.
func (w httpWriter) send(ctx context.Context, url, id string) *kgo.Record {
	body := fmt.Sprintf(`{"records": [{"key": %q}]}`, base64.StdEncoding.EncodeToString([]byte(id)))
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	request.Header = http.Header{"Content-Type": {"application/vnd.kafka.binary.v2+json"}, "Idempotency-Key": {id}}
	response, err := w.client.Do(request)
	if err != nil {
		return nil
	}
	defer func() { _ = response.Body.Close() }()
	answer, err := io.ReadAll(response.Body)
	switch {
	case err != nil || (response.StatusCode == http.StatusServiceUnavailable && response.Header.Get("Retry-After") != ""):
		return nil
	case response.StatusCode != http.StatusOK:
		w.book.Violated(ledger.Violation{Offset: -1, What: fmt.Sprintf("%s was refused with %s: %s", id, response.Status, answer)})
		return nil
	}
	stored := gjson.GetBytes(answer, "offsets.0")
	return &kgo.Record{Key: []byte(id), Partition: int32(stored.Get("partition").Int()), Offset: stored.Get("offset").Int()}
}

func TestHTTP_AcknowledgedRecordsSurvivePowerCutsAndRetriesDoubleNone(t *testing.T) {
	c := newCluster(t, 3).start(allNodes...)
	c.create("t", nil, allNodes, []int32{2, 3, 1}, []int32{3, 1, 2})
	writer := httpWriter{client: &http.Client{Transport: &http.Transport{}}, book: ledger.New("t")}
	defer writer.client.CloseIdleConnections()
	for _, m := range c.machines {
		writer.urls = append(writer.urls, "http://"+m.HTTPAddr()+"/topics/t")
	}
	load, stop := context.WithCancel(c.ctx)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for number := range 4 {
		own := writer
		own.number = number
		writers.Go(func() { own.run(load) })
	}
	progress := func() { require.NoError(t, writer.book.WaitAcks(c.ctx, writer.book.Acks()+60)) }
	for _, victims := range [][]int32{{1}, allNodes, {2}} {
		progress()
		c.kill(victims...)
		if len(victims) == 1 {
			progress()
		}
		c.start(victims...).awaitHealthy()
	}
	stop()
	writers.Wait()
	report, err := writer.book.Verify(c.ctx, c.options()...)
	require.NoError(t, err)
	require.NoError(t, report.Err())
}
