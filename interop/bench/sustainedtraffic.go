package main

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/objstore/cloud"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	liveTopic = "live"

	// The bare sync overwrites one page at a time, so it costs the disk little and writes no metadata.
	probeRate  = 100 // a second
	probeBytes = 4096
	probePages = 256
)

// samples are the latencies of events that were due at an even rate, each counted from when it was due.
type samples struct {
	rate int // events a second
	took []time.Duration
}

// set records that the event with an index has ended, at a time that counts from when the first was due.
func (s *samples) set(index int, ended time.Duration) {
	for len(s.took) <= index {
		s.took = append(s.took, 0)
	}
	s.took[index] = ended - dueAt(index, s.rate)
}

// between returns the latencies of the events that were due in [from, to).
func (s *samples) between(from, to time.Duration) []time.Duration {
	first := int(from.Seconds() * float64(s.rate))
	end := int(to.Seconds() * float64(s.rate))
	return s.took[first:min(end, len(s.took))]
}

// errSent ends an open loop.
var errSent = errors.New("all is sent")

// underLiveTraffic produces and consumes over TLS, and times bare writes, until work returns. It waits for every record.
func underLiveTraffic(ctx context.Context, s *subject, rate int, dir string, work func(ctx context.Context, began time.Time) error) (traffic, syncs samples, err error) {
	client, err := connectLive(ctx, s)
	if err != nil {
		return traffic, syncs, err
	}
	defer client.Close()
	write, probe, err := s.openProbe(ctx, dir)
	if err != nil {
		return traffic, syncs, err
	}
	defer func() { err = errors.Join(err, probe.Close()) }()

	const expectedSeconds = 900 // growing the slice later would stall the consumer
	traffic = samples{rate: rate, took: make([]time.Duration, 0, expectedSeconds*rate)}
	syncs = samples{rate: probeRate}
	var worked atomic.Bool
	var total atomic.Int64 // of records, once the producer knows it
	total.Store(math.MaxInt64)
	began := time.Now()
	running, ctx := errgroup.WithContext(ctx)
	running.Go(func() error {
		defer worked.Store(true)
		return work(ctx, began)
	})
	running.Go(func() error { return produceLive(ctx, client, began, rate, &worked, &total) })
	running.Go(func() error {
		for seen := int64(0); seen < total.Load(); {
			fetches := client.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			now := time.Since(began)
			fetches.EachRecord(func(r *kgo.Record) { traffic.set(int(binary.BigEndian.Uint64(r.Key)), now) })
			seen += int64(fetches.NumRecords())
		}
		return nil
	})
	running.Go(func() error { return timeProbe(ctx, write, began, &worked, &syncs) })
	err = running.Wait()
	return traffic, syncs, err
}

// connectLive creates the live topic, and returns a client that has written to and read from each partition.
func connectLive(ctx context.Context, s *subject) (*kgo.Client, error) {
	configs := map[string]string{}
	if s.hasObjectTopics() {
		configs["retention.ms"] = "60000" // the store is in memory
	}
	if err := createTopic(ctx, s.withConfigs(configs), liveTopic, latencyPartitions); err != nil {
		return nil, err
	}
	return connectForLatency(ctx, liveTopic, kgo.SeedBrokers(s.tlsAddr), kgo.DialTLSConfig(s.tls))
}

// produceLive sends records whose keys are their indexes. It stores the total before it sends the last ones, so that the consumer
// does not poll once more.
func produceLive(ctx context.Context, client *kgo.Client, began time.Time, rate int, worked *atomic.Bool, total *atomic.Int64) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	check := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	value := workloads[0].values()[0]
	err := openLoop(ctx, began, rate, math.MaxInt, func(from, to int) error {
		isLast := worked.Load()
		if isLast {
			total.Store(int64(to))
		}
		for i := from; i < to; i++ {
			client.Produce(ctx, &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, uint64(i)), Value: value}, check)
		}
		if isLast {
			return errSent
		}
		return nil
	})
	if errors.Is(err, errSent) {
		check(nil, client.Flush(ctx))
	}
	return context.Cause(ctx)
}

// probeWrite makes one page durable. index counts the writes that were due.
type probeWrite func(ctx context.Context, index int) error

// openProbe returns a bare write to where the live topic is stored: a file in dir, or the object store.
func (s *subject) openProbe(ctx context.Context, dir string) (probeWrite, io.Closer, error) {
	page := make([]byte, probeBytes)
	if s.hasObjectTopics() {
		store, err := cloud.Open(ctx, s.settings["store"], cloud.Options{})
		return func(ctx context.Context, _ int) error { return store.Put(ctx, "probe", page) }, store, err
	}
	name := filepath.Join(dir, "probe")
	if err := os.WriteFile(name, make([]byte, probePages*probeBytes), 0o600); err != nil {
		return nil, nil, err
	}
	file, err := vfs.OS().Open(name, vfs.ReadWrite)
	return func(_ context.Context, index int) error {
		if _, err := file.WriteAt(page, int64(index%probePages)*probeBytes); err != nil {
			return err
		}
		return file.Sync()
	}, file, err
}

// timeProbe writes on a fixed schedule, so a stall counts for every write that it delays.
func timeProbe(ctx context.Context, write probeWrite, began time.Time, worked *atomic.Bool, syncs *samples) error {
	err := openLoop(ctx, began, probeRate, math.MaxInt, func(from, to int) error {
		isLast := worked.Load() // before the write, which may take longer than a slice of the chart
		if err := write(ctx, from); err != nil {
			return err
		}
		for i := from; i < to; i++ {
			syncs.set(i, time.Since(began))
		}
		if isLast {
			return errSent
		}
		return nil
	})
	if errors.Is(err, errSent) {
		return nil
	}
	return err
}
