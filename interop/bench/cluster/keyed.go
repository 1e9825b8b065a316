package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/proc"
)

var (
	keyed = flag.String("keyed", "", "measure instead keyed records on these servers: floor, tidemark, release (the last one) and kafka; "+
		"the last three also with the suffix -tls")
	keyedPartitions = flag.String("partitions", "12,300,3000", "partitions of the topics of -keyed")
	keyedLoads      = flag.String("loads", "small,bulk", "loads of -keyed")
)

// load is what the client of a row sends.
type load struct {
	valueBytes int
	rate       int // records a second, which a consumer reads; 0 is full speed, without a consumer
}

var loads = map[string]load{"bulk": {valueBytes: 1024}, "small": {valueBytes: 200, rate: 5000}}

const (
	linger = 5 * time.Millisecond
	rampUp = 1500 * time.Millisecond
)

// target is three running nodes.
type target struct {
	pids []int
	// replaceTopic returns when every partition of a new topic has taken a record.
	replaceTopic func(ctx context.Context, partitions int) error
	// drive sends a load to that topic until ctx ends. It calls the meter's start once records flow.
	drive func(ctx context.Context, l load, m *meter) error
	close func()
}

// meter counts the records that were acknowledged or, with a consumer, read. It is safe for concurrent use.
type meter struct {
	start   func()
	records atomic.Int64

	mu        sync.Mutex
	latencies []time.Duration
}

// read counts a record that a consumer has got.
func (m *meter) read(due time.Time) {
	m.records.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latencies = append(m.latencies, time.Since(due))
}

// takeLatencies returns those since the last call, sorted.
func (m *meter) takeLatencies() []time.Duration {
	m.mu.Lock()
	taken := m.latencies
	m.latencies = nil
	m.mu.Unlock()
	slices.Sort(taken)
	return taken
}

// compareKeyed prints a row for each server, number of partitions and load, as soon as it is measured.
func compareKeyed(ctx context.Context, env driver.Env) error {
	var counts []int
	for text := range strings.SplitSeq(*keyedPartitions, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return fmt.Errorf("-partitions: %q is no number of partitions", text)
		}
		counts = append(counts, n)
	}
	names := strings.Split(*keyedLoads, ",")
	for _, name := range names {
		if _, ok := loads[name]; !ok {
			return fmt.Errorf("-loads are small and bulk, not %q", name)
		}
	}
	fmt.Println("| server | partitions | load | records/s | CPU a record, µs | cores | p50, ms | p99, ms | reads a record | writes | wake-ups | peak memory of a node, MiB | " +
		"to the disk, MB/s | its bytes for one produced | its flushes for a MiB produced |")
	fmt.Println("|---|---:|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|")
	for name := range strings.SplitSeq(*keyed, ",") {
		if err := measureServer(ctx, env, name, counts, names); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func measureServer(ctx context.Context, env driver.Env, name string, counts []int, loadNames []string) error {
	dir, err := os.MkdirTemp(env.Dir, name)
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	env.Dir = dir
	t, err := startTarget(ctx, env, name)
	defer t.close()
	if err != nil {
		return err
	}
	if name == "floor" {
		counts = []int{1} // it has one file
	}
	if strings.HasPrefix(name, "kafka") {
		if err := t.warm(ctx); err != nil {
			return err
		}
	}
	for _, partitions := range counts {
		if err := t.replaceTopic(ctx, partitions); err != nil {
			return err
		}
		for _, loadName := range loadNames {
			windows, err := t.measure(ctx, loads[loadName], *rounds, *duration)
			if err != nil {
				return err
			}
			fmt.Printf("| %s | %d | %s | %s |\n", name, partitions, loadName, describe(windows))
			for _, w := range windows {
				w.addFigures(name)
			}
		}
	}
	return nil
}

// warm lets a JVM compile the code of both loads.
func (t target) warm(ctx context.Context) error {
	err := t.replaceTopic(ctx, 48)
	if err == nil {
		_, err = t.measure(ctx, loads["small"], 1, *warmup*2/3)
	}
	if err == nil {
		_, err = t.measure(ctx, loads["bulk"], 1, *warmup/3)
	}
	return err
}

// window is one measurement.
type window struct {
	seconds, records float64
	valueBytes       float64 // of a record
	used             usage
	latencies        []time.Duration
}

func (w window) diskBytesPerByte() float64 { return w.used.diskBytes / (w.records * w.valueBytes) }

func (w window) flushesPerMiB() float64 {
	return w.used.flushes / (w.records * w.valueBytes) * (1 << 20)
}

func (w window) addFigures(system string) {
	figure.Add("thousand/s", system, w.records/w.seconds/1000)
	figure.Add("cores", system, w.used.cpuSeconds/w.seconds)
	figure.Add("disk bytes for one produced", system, w.diskBytesPerByte())
	figure.Add("flushes for a MiB produced", system, w.flushesPerMiB())
}

// measure runs a load, and returns consecutive measurements of it.
func (t target) measure(ctx context.Context, l load, count int, length time.Duration) (windows []window, err error) {
	syscall.Sync() // so that no row waits for the dirty pages of the one before
	driving, stop := context.WithCancel(ctx)
	started, ended := make(chan struct{}), make(chan struct{})
	m := &meter{start: func() { close(started) }}
	var failure error
	go func() {
		defer close(ended)
		failure = t.drive(driving, l, m)
	}()
	defer func() {
		stop()
		<-ended
		err = errors.Join(err, failure, ctx.Err())
	}()
	select {
	case <-started:
	case <-ended:
		return nil, nil
	}
	time.Sleep(rampUp)
	if err := proc.ResetPeak(t.pids...); err != nil {
		return nil, err
	}
	log.Printf("measuring values of %d bytes, processes %v", l.valueBytes, t.pids)
	for range count {
		before, err := usageOf(t.pids)
		if err != nil {
			return nil, err
		}
		m.takeLatencies()
		records, began := m.records.Load(), time.Now()
		time.Sleep(length)
		w := window{seconds: time.Since(began).Seconds(), records: float64(m.records.Load() - records), latencies: m.takeLatencies()}
		after, err := usageOf(t.pids)
		if err != nil {
			return nil, err
		}
		w.valueBytes = float64(l.valueBytes)
		w.used = after.since(before)
		windows = append(windows, w)
	}
	return windows, nil
}

// describe returns the cells of a row: medians, and for the main figures also the range.
func describe(windows []window) string {
	sorted := func(figure func(window) float64) (all []float64) {
		for _, w := range windows {
			all = append(all, figure(w))
		}
		slices.Sort(all)
		return all
	}
	median := func(digits int, figure func(window) float64) string {
		return strconv.FormatFloat(sorted(figure)[len(windows)/2], 'f', digits, 64)
	}
	ranged := func(digits int, figure func(window) float64) string {
		all := sorted(figure)
		return fmt.Sprintf("%s (%.*f – %.*f)", median(digits, figure), digits, all[0], digits, all[len(all)-1])
	}
	p50, p99 := "", ""
	if !slices.ContainsFunc(windows, func(w window) bool { return len(w.latencies) == 0 }) {
		p50 = median(1, func(w window) float64 { return w.latencies[len(w.latencies)/2].Seconds() * 1000 })
		p99 = ranged(0, func(w window) float64 { return w.latencies[len(w.latencies)*99/100].Seconds() * 1000 })
	}
	return strings.Join([]string{
		ranged(0, func(w window) float64 { return w.records / w.seconds }),
		ranged(1, func(w window) float64 { return w.used.cpuSeconds * 1e6 / w.records }),
		median(2, func(w window) float64 { return w.used.cpuSeconds / w.seconds }),
		p50, p99,
		median(2, func(w window) float64 { return w.used.reads / w.records }),
		median(2, func(w window) float64 { return w.used.writes / w.records }),
		median(2, func(w window) float64 { return w.used.wakeUps / w.records }),
		fmt.Sprintf("%.0f", windows[len(windows)-1].used.peakMiB),
		median(0, func(w window) float64 { return w.used.diskBytes / 1e6 / w.seconds }),
		median(1, window.diskBytesPerByte),
		median(1, window.flushesPerMiB),
	}, " | ")
}

// pace calls send with the time at which each record is due, until ctx ends. A send that is late does not delay the later ones.
func pace(ctx context.Context, rate int, send func(due time.Time)) {
	for due := time.Now(); ctx.Err() == nil; due = due.Add(time.Second / time.Duration(rate)) {
		if wait := time.Until(due); wait > 0 {
			time.Sleep(max(wait, time.Millisecond))
		}
		send(due)
	}
}
