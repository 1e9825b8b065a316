package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
	"github.com/tidemark-io/tidemark/interop/bench/figure"
)

// warmup is how long a reader receives records before they count.
const warmup = 1500 * time.Millisecond

// tailDuration has one straggler's share of the PUTs, of which a blocked writer gets one each 50 ms.
const tailDuration = distantstore.StragglerEvery * 50 * time.Millisecond

// window collects the records that a reader receives in a measurement. It begins and ends with the arrival of a record, not
// with a timer, so that it covers whole WAL objects.
type window struct {
	store        *distantstore.Store
	length       time.Duration
	first, began time.Time
	took         time.Duration
	requests     distantstore.Requests
	latencies    []time.Duration
}

func (w *window) add(sent time.Time) (more bool) {
	now := time.Now()
	if w.first.IsZero() {
		w.first = now
	}
	if now.Sub(w.first) < warmup {
		return true
	}
	if w.began.IsZero() {
		w.began, w.requests = now, w.store.Since(distantstore.Requests{})
	}
	w.took = now.Sub(w.began)
	if w.took >= w.length {
		w.requests = w.store.Since(w.requests)
		return false
	}
	w.latencies = append(w.latencies, now.Sub(sent))
	return true
}

func (w *window) cells(title string) string {
	slices.Sort(w.latencies)
	n := len(w.latencies)
	bytes, seconds := int64(n)*recordBytes, w.took.Seconds()
	figure.Add(title, "p50 ms", w.latencies[n/2].Seconds()*1000)
	figure.Add(title, "p99 ms", w.latencies[n*99/100].Seconds()*1000)
	figure.Add(title, "MB/s", float64(bytes)/1e6/seconds)
	figure.Add(title, "$/GiB", w.requests.DollarsPerGiB(bytes))
	return fmt.Sprintf("%d | %d | %.1f | %.1f | %.4f", w.latencies[n/2].Milliseconds(), w.latencies[n*99/100].Milliseconds(),
		float64(bytes)/1e6/seconds, float64(w.requests.Puts)/seconds, w.requests.DollarsPerGiB(bytes))
}

// measureWriter measures from a writer's call to the arrival at a reader, on a new server with further flags.
func (b *bench) measureWriter(ctx context.Context, w writer, args ...string) (string, error) {
	s := startStore()
	defer s.Close()
	length := *duration
	if w.hasTail {
		s.AddTail()
		length = tailDuration
	}
	counted, flags := s, args
	if w.hasWALStore {
		counted = distantstore.Start(*walDelay, *trace)
		defer counted.Close()
		flags = append([]string{"--wal-store", counted.StoreURL()}, args...)
	}
	program, err := b.env.Program(w.isReleased)
	if err != nil {
		return "", err
	}
	chosen := *b
	chosen.env.Binary = program
	node, err := chosen.startNode(ctx, s, flags...)
	if err != nil {
		return "", err
	}
	defer func() { _ = node.Kill() }()
	read := readTopic
	if w.table {
		read, err = readTable, createTable(ctx, node)
	} else {
		err = createTopic(ctx, max(w.partitions, 1), node.Addr())
	}
	if err != nil {
		return "", err
	}
	measured := &window{store: counted, length: length}
	both, ctx := errgroup.WithContext(ctx)
	writing, stop := context.WithCancel(ctx)
	defer stop()
	both.Go(func() error { return w.write(writing, node) })
	both.Go(func() error {
		defer stop()
		return read(ctx, node, measured.add)
	})
	if err := both.Wait(); err != nil {
		return "", err
	}
	return measured.cells(strings.Join(append([]string{w.title}, args...), " ")), nil
}
