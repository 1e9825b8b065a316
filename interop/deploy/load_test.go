//go:build peers

package deploy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// asAdmin returns the options of a client that verifies the nodes' certificate and logs in.
func asAdmin(t *testing.T, seeds ...string) []kgo.Opt {
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM([]byte(secret(t, "tidemark-tls", "ca.crt"))))
	return []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.SASL(scram.Auth{User: "admin", Pass: secret(t, "tidemark-admin", "password")}.AsSha512Mechanism()),
	}
}

// load produces numbered JSON records to topics, 100 a second to each, and reads them in a consumer group.
type load struct {
	t            *testing.T
	client       *kgo.Client
	stop         context.CancelFunc
	producing    sync.WaitGroup
	acknowledged atomic.Int64

	mu sync.Mutex
	// offsets has the position at which each record was acknowledged, and read the one at which it was consumed.
	offsets, read map[string]string
	problems      []error
	longestWait   time.Duration
}

func position(r *kgo.Record) string { return fmt.Sprint(r.Partition, "@", r.Offset) }

func startLoad(t *testing.T, options []kgo.Opt, topics ...string) *load {
	client, err := kgo.NewClient(append(options, kgo.ConsumerGroup("readers"), kgo.ConsumeTopics(topics...), kgo.ProducerLinger(50*time.Millisecond))...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	ctx, stop := context.WithCancel(t.Context())
	l := &load{t: t, client: client, stop: stop, offsets: map[string]string{}, read: map[string]string{}}
	l.producing.Go(func() {
		for n := 0; pause(ctx, 10*time.Millisecond); n++ {
			for _, topic := range topics {
				record := &kgo.Record{Topic: topic, Key: fmt.Append(nil, n), Value: fmt.Appendf(nil, `{"n": %d}`, n)}
				client.Produce(t.Context(), record, l.produced)
			}
		}
	})
	go func() {
		for t.Context().Err() == nil {
			client.PollFetches(t.Context()).EachRecord(l.consumed)
		}
	}()
	l.awaitProgress()
	return l
}

func (l *load) produced(r *kgo.Record, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.problems = append(l.problems, err)
		return
	}
	l.offsets[r.Topic+string(r.Value)] = position(r)
	l.longestWait = max(l.longestWait, time.Since(r.Timestamp))
	l.acknowledged.Add(1)
}

func (l *load) consumed(r *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	name := r.Topic + string(r.Value)
	if earlier, again := l.read[name]; again && earlier != position(r) {
		l.problems = append(l.problems, fmt.Errorf("%s is stored at %s and %s", name, earlier, position(r)))
	}
	l.read[name] = position(r)
}

func (l *load) awaitProgress() {
	l.t.Helper()
	wanted := l.acknowledged.Load() + 300
	await(l.t, 3*time.Minute, func() error {
		if count := l.acknowledged.Load(); count < wanted {
			return fmt.Errorf("%d records are acknowledged", count)
		}
		return nil
	})
}

// finish requires that every record was acknowledged, and read at that position and no other. It returns their number.
func (l *load) finish() int {
	l.t.Helper()
	l.awaitProgress()
	l.stop()
	l.producing.Wait()
	ctx, cancel := context.WithTimeout(l.t.Context(), 10*time.Minute) // an outage leaves a backlog
	defer cancel()
	require.NoError(l.t, l.client.Flush(ctx))
	await(l.t, 3*time.Minute, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		require.Empty(l.t, l.problems)
		for name, at := range l.offsets {
			if l.read[name] != at {
				return fmt.Errorf("%s was acknowledged at %s, and read at %q", name, at, l.read[name])
			}
		}
		return nil
	})
	l.client.Close()
	l.t.Logf("%d records; the longest wait for an acknowledgement was %s", len(l.offsets), l.longestWait.Round(time.Millisecond))
	return len(l.offsets)
}
