package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"os/exec"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/server"
)

// writer is a client that writes until ctx ends. Each record carries the time at which the client was given it.
type writer struct {
	title      string
	write      writeFunc
	table      bool     // it writes to a table, not to a topic
	partitions int32    // of the topic; 0 is 1
	intervals  []string // values of wal.blocked_interval to measure beside the default

	walIntervals []string // values of wal.batch_interval to measure with a WAL store
	hasWALStore  bool     // whose requests are then the ones that count

	hasTail    bool // the store's PUTs have a long tail
	isReleased bool // the server is the last release
}

type writeFunc func(ctx context.Context, node *server.Server) error

const unthrottled = -1

func (b *bench) writers() []writer {
	const largeBatches = "batch.size=1000000"
	off := []string{"250ms"} // as long as wal.batch_interval
	return []writer{
		{title: "franz-go, 5,000/s", write: franz(pacedRate), intervals: []string{"125ms", "250ms"}, walIntervals: []string{"10ms", "5ms"}},
		{title: "franz-go, 5,000/s, long tail", write: franz(pacedRate), hasTail: true},
		{title: "franz-go, 5,000/s, long tail, last release", write: franz(pacedRate), hasTail: true, isReleased: true},
		{title: "franz-go, unthrottled", write: franz(unthrottled), intervals: off},
		{title: "franz-go, unthrottled, 6 partitions", write: franz(unthrottled), partitions: 6},
		{title: "franz-go with a buffer of 100 MB, unthrottled, 12 partitions", write: franz(unthrottled, kgo.MaxBufferedRecords(bufferedRecords)), partitions: 12},
		{title: "librdkafka, 5,000/s", write: b.python("librdkafka", pacedRate), intervals: off},
		{title: "librdkafka, unthrottled", write: b.python("librdkafka", unthrottled)},
		{title: "Java, 5,000/s", write: b.java(pacedRate), intervals: off},
		{title: "Java, unthrottled", write: b.java(unthrottled), walIntervals: []string{"5ms", "1ms"}},
		{title: "Java, 5,000/s, 6 partitions", write: b.java(pacedRate), partitions: 6},
		{title: "Java, unthrottled, 6 partitions", write: b.java(unthrottled), partitions: 6},
		{title: "Java with `" + largeBatches + "`, 5,000/s", write: b.java(pacedRate, "--command-property", largeBatches)},
		{title: "pyarrow, one DoPut, 5,000/s", write: b.python("stream", pacedRate), table: true},
		{title: "pyarrow, one DoPut, unthrottled", write: b.python("stream", unthrottled), table: true},
		{title: "pyarrow, a DoPut for each batch, 5,000/s", write: b.python("calls", pacedRate), table: true, intervals: off},
	}
}

func franz(rate int, options ...kgo.Opt) writeFunc {
	return func(ctx context.Context, node *server.Server) error {
		return produce(ctx, []string{node.Addr()}, rate, math.MaxInt, func(*kgo.Record) {}, options...)
	}
}

func (b *bench) python(client string, rate int) writeFunc {
	return func(ctx context.Context, node *server.Server) error {
		return runUntilDone(ctx, b.env.Install.Python("bench/distant_writer.py", client, node.Addr(), node.FlightAddr(), name, strconv.Itoa(rate)))
	}
}

func (b *bench) java(rate int, more ...string) writeFunc {
	return func(ctx context.Context, node *server.Server) error {
		args := []string{
			"--bootstrap-server", node.Addr(), "--topic", name, "--num-records", strconv.Itoa(math.MaxInt32),
			"--record-size", strconv.Itoa(recordBytes), "--throughput", strconv.Itoa(rate),
		}
		return runUntilDone(ctx, b.env.Install.Java("org.apache.kafka.tools.ProducerPerformance", append(args, more...)...))
	}
}

// runUntilDone runs a command that is not expected to end, and kills it when ctx does.
func runUntilDone(ctx context.Context, command *exec.Cmd) error {
	killed := exec.CommandContext(ctx, command.Path, command.Args[1:]...)
	out, err := killed.CombinedOutput()
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("the writer ended: %v\n%s", err, out)
}

// produce sends count records with franz-go, at a rate if that is positive. The end of ctx is no error.
func produce(ctx context.Context, addrs []string, rate, count int, acked func(*kgo.Record), options ...kgo.Opt) error {
	// The backoffs are the Java client's; those of franz-go would add seconds to a failover.
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(addrs...), kgo.DefaultProduceTopic(name), kgo.ProducerLinger(5*time.Millisecond),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))...)
	if err != nil {
		return err
	}
	defer client.Close()
	writing, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	done := func(r *kgo.Record, err error) {
		if err != nil {
			fail(err)
			return
		}
		acked(r)
	}
	values, began := randomValues(), time.Now()
	for i := 0; i < count && writing.Err() == nil; i++ {
		if rate > 0 {
			time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(rate))))
		}
		client.Produce(writing, &kgo.Record{Value: values[i%len(values)]}, done)
	}
	_ = client.Flush(writing) // fails only with the cause below
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(writing)
}

// randomValues returns more values than a batch holds, so that compression gains nothing.
func randomValues() [][]byte {
	values := make([][]byte, 4096)
	for i := range values {
		values[i] = make([]byte, recordBytes)
		_, _ = rand.Read(values[i]) // never fails
	}
	return values
}
