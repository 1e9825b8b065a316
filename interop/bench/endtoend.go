package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/vfs"
)

const (
	latencyPartitions = 12
	recordBytes       = 1024
	tick              = time.Millisecond // records are due in groups, this far apart
)

// timed is one server, over all rounds. Without a variant it is the bare disk.
type timed struct {
	variant *variant
	rounds  []latencies
	typical []time.Duration // the p99 of each round's median second, which a stall of a shared disk does not move
	costs   []phase
}

// add records a round from its latencies in order of arrival.
func (t *timed) add(took []time.Duration, rate int) {
	var seconds []time.Duration
	for second := range slices.Chunk(took, rate) {
		seconds = append(seconds, latenciesOf(second).p99)
	}
	t.rounds, t.typical = append(t.rounds, latenciesOf(took)), append(t.typical, latenciesOf(seconds).p50)
}

func (t *timed) title() string {
	if t.variant == nil {
		return "bare disk (`write`, `fdatasync`)"
	}
	return t.variant.title
}

// endToEnd measures latency under an open-loop load: each record is timed from when it was due, so a stall counts for every
// record that it delays.
func endToEnd(ctx context.Context, o options, variants []*variant, dir string) (string, error) {
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // the driver's own collections would count as latency
	all := []*timed{{}}
	for _, v := range variants {
		if v.stores() {
			all = append(all, &timed{variant: v})
		}
	}
	order := slices.Clone(all)
	for round := range o.rounds {
		for i, one := range order {
			if err := one.measure(ctx, o, dir, fmt.Sprintf("e2e-%d-%d", round, i)); err != nil {
				return "", fmt.Errorf("bench: %s: %w", one.title(), err)
			}
			l := one.rounds[round]
			fmt.Printf("round %d  %-40s %s  p99.9 %8.3f ms  p99 of the median second %.2f ms\n",
				round+1, one.title(), l, milliseconds(l.p999), milliseconds(one.typical[round]))
		}
		slices.Reverse(order)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "End to end, open loop: %s records of 1 KiB a second over %d partitions for %v, acks=all, linger 1 ms, each timed "+
		"from when it was due until a consumer has it.\n\n| server | p50, ms | p99, ms | p99.9, ms | p99 of the median second | "+
		"peak memory, MiB |\n|---|---:|---:|---:|---:|---:|\n",
		thousands(float64(o.rate)), latencyPartitions, o.sustain)
	for _, one := range all {
		p99, peak := spreadOf(one.rounds, func(l latencies) float64 { return milliseconds(l.p99) }), ""
		if one.variant != nil {
			peak = spreadOf(one.costs, phase.peakMiB).format("%.0f")
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", one.title(),
			spreadOf(one.rounds, func(l latencies) float64 { return milliseconds(l.p50) }).format("%.1f"), p99.format("%.1f"),
			spreadOf(one.rounds, func(l latencies) float64 { return milliseconds(l.p999) }).format("%.1f"),
			spreadOf(one.typical, milliseconds).format("%.1f"), peak)
	}
	return b.String(), nil
}

// measure adds one round.
func (t *timed) measure(ctx context.Context, o options, dir, topic string) error {
	if t.variant == nil {
		if err := quiesce(ctx, dir); err != nil {
			return err
		}
		took, err := bareSyncs(ctx, filepath.Join(dir, topic), o.rate, o.sustain)
		if err == nil {
			t.add(took, o.rate)
		}
		return err
	}
	cost, err := clocked(t.variant, func() (int64, error) {
		took, err := sustain(ctx, t.variant, topic, o.rate, o.sustain)
		if err == nil {
			t.add(took, o.rate)
		}
		return int64(len(took)), err
	})
	t.costs = append(t.costs, cost)
	return errors.Join(err, deleteTopic(ctx, t.variant, topic))
}

// dueAt returns when the i-th record is due, counted from the start.
func dueAt(i, rate int) time.Duration {
	return (time.Duration(i) * time.Second / time.Duration(rate)).Truncate(tick)
}

// openLoop calls send with the records [from, to) that are due, until count are sent.
func openLoop(ctx context.Context, began time.Time, rate, count int, send func(from, to int) error) error {
	for sent := 0; sent < count; {
		if err := pause(ctx, dueAt(sent, rate)-time.Since(began)); err != nil {
			return err
		}
		from := sent
		for now := time.Since(began); sent < count && dueAt(sent, rate) <= now; {
			sent++
		}
		if err := send(from, sent); err != nil {
			return err
		}
	}
	return nil
}

// bareSyncs is the control: the same records on the same schedule, appended to one file and synced.
func bareSyncs(ctx context.Context, name string, rate int, d time.Duration) ([]time.Duration, error) {
	file, err := vfs.OS().Open(name, vfs.CreateNew)
	if err != nil {
		return nil, err
	}
	count, value := int(float64(rate)*d.Seconds()), workloads[0].values()[0]
	took, began := make([]time.Duration, 0, count), time.Now()
	err = openLoop(ctx, began, rate, count, func(from, to int) error {
		_, err := file.WriteAt(bytes.Repeat(value, to-from), int64(from)*recordBytes)
		err = errors.Join(err, file.Sync())
		for now := time.Since(began); from < to; from++ {
			took = append(took, now-dueAt(from, rate))
		}
		return err
	})
	return took, errors.Join(err, file.Close(), os.Remove(name))
}

// connectForLatency returns a producer and consumer of a new topic that has written to and read from each partition.
func connectForLatency(ctx context.Context, topic string, to ...kgo.Opt) (*kgo.Client, error) {
	c, err := kgo.NewClient(append(to, kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(1_000_000), kgo.ConsumeTopics(topic),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		return nil, err
	}
	for i := 0; i < latencyPartitions && err == nil; i++ {
		err = c.ProduceSync(ctx, &kgo.Record{Key: make([]byte, 8)}).FirstErr()
	}
	if err == nil {
		_, err = receive(ctx, c, latencyPartitions, time.Now())
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// sustain produces to a new topic and consumes it, and returns the latencies of d after a warm-up of a tenth of that.
func sustain(ctx context.Context, v *variant, topic string, rate int, d time.Duration) ([]time.Duration, error) {
	if err := createTopic(ctx, v, topic, latencyPartitions); err != nil {
		return nil, err
	}
	c, err := connectForLatency(ctx, topic, kgo.SeedBrokers(v.addr))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	value := workloads[0].values()[0]
	if err := quiesce(ctx, v.server.DataDir()); err != nil {
		return nil, err
	}

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	check := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	counted, began := int(float64(rate)*d.Seconds()), time.Now()
	total := counted + counted/10
	var running sync.WaitGroup
	running.Go(func() {
		check(nil, openLoop(ctx, began, rate, total, func(from, to int) error {
			for ; from < to; from++ {
				c.Produce(ctx, &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, uint64(dueAt(from, rate))), Value: value}, check)
			}
			return nil
		}))
	})
	took, err := receive(ctx, c, total, began)
	check(nil, err)
	running.Wait()
	check(nil, c.Flush(ctx))
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	return took[total-counted:], nil
}

// receive polls until it has seen count records and returns each one's latency. A key is when its record was due, after began.
func receive(ctx context.Context, consumer *kgo.Client, count int, began time.Time) ([]time.Duration, error) {
	took := make([]time.Duration, 0, count)
	for len(took) < count {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		now := time.Since(began)
		fetches.EachRecord(func(r *kgo.Record) {
			took = append(took, now-time.Duration(binary.BigEndian.Uint64(r.Key)))
		})
	}
	return took, nil
}
