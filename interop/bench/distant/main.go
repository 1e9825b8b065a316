// Command distant measures object topics and tables on a store that takes 40 ms for each request: latency, throughput and
// request cost for four clients, cold scans, transactions, the pause after a leader is killed, and the server's CPU time beside a
// disk topic. It prints Markdown tables.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/server"
)

const (
	recordBytes     = 1024
	pacedRate       = 5000                // records a second
	bufferedRecords = 100_000             // of a producer that is to fill twelve partitions
	name            = distantstore.Bucket // also of the topic and the table
)

var (
	delay      = flag.Duration("delay", 40*time.Millisecond, "what the store adds to each request")
	walDelay   = flag.Duration("wal-delay", 5*time.Millisecond, "what a WAL store adds to each request")
	duration   = flag.Duration("duration", 3*time.Second, "length of each measurement of a writer")
	scanBytes  = flag.Int("scan", 512<<20, "bytes of a cold scan, and of a measurement of CPU time")
	beforeKill = flag.Duration("before-kill", 15*time.Second, "how long the leader takes writes before it is killed")
	only       = flag.String("run", "", "measure only the rows that match this regular expression")
	trace      = flag.Bool("trace", false, "log the store's requests")
)

type bench struct{ env driver.Env }

// row is one measurement, which returns its cells.
type row struct {
	title   string
	measure func(context.Context) (string, error)
}

func main() {
	flag.Parse()
	log.SetFlags(log.Lmicroseconds)
	if err := driver.With(run); err != nil {
		log.Fatal(err)
	}
}

func run(env driver.Env) error {
	selected, err := regexp.Compile(*only)
	if err != nil {
		return err
	}
	b := &bench{env: env}
	if err := distantstore.AdmitNodes(b.env.Dir); err != nil {
		return err
	}
	fmt.Printf("| store with %v a request, records of 1 KiB, one partition | p50, ms | p99, ms | MB/s | PUTs a second | $ a GiB |\n", *delay)
	fmt.Println("|---|---|---|---|---|---|")
	if err := printRows(b.rows(), selected); err != nil {
		return err
	}
	fmt.Println("\n| server CPU, s a GiB of values | write, disk | write, object | read, disk | read, object |\n|---|---|---|---|---|")
	return printRows(b.cpuRows(), selected)
}

func printRows(rows []row, selected *regexp.Regexp) error {
	for _, r := range rows {
		if !selected.MatchString(r.title) {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), *beforeKill+*duration+5*time.Minute)
		cells, err := r.measure(ctx)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", r.title, err)
		}
		fmt.Printf("| %s | %s |\n", r.title, cells)
		debug.FreeOSMemory() // of the store
	}
	return nil
}

func (b *bench) rows() (rows []row) {
	for _, w := range b.writers() {
		rows = append(rows, row{w.title, func(ctx context.Context) (string, error) { return b.measureWriter(ctx, w) }})
		for _, interval := range w.intervals {
			rows = append(rows, row{w.title + ", `wal.blocked_interval` " + interval, func(ctx context.Context) (string, error) {
				return b.measureWriter(ctx, w, "--wal.blocked_interval", interval)
			}})
		}
		for _, interval := range w.walIntervals {
			fast := w
			fast.title, fast.hasWALStore = w.title+", WAL store", true
			rows = append(rows, row{fast.title + ", `wal.batch_interval` " + interval, func(ctx context.Context) (string, error) {
				return b.measureWriter(ctx, fast, "--wal.batch_interval", interval)
			}})
		}
	}
	return append(rows,
		row{"cold scan of a topic, franz-go", func(ctx context.Context) (string, error) { return b.coldScan(ctx, fillTopic, readTopic) }},
		row{"cold scan of a table, Go client", func(ctx context.Context) (string, error) { return b.coldScan(ctx, fillTable, readTable) }},
		row{"from kill -9 of the leader until writes resume, once", b.failover},
		row{"PUTs of 8 MiB to the store alone", putBandwidth},
		row{"a consume-transform-produce transaction", b.transactions},
		row{"from kill -9 of their coordinator until a group and its transactions resume, once", b.coordinatorFailover})
}

func startStore() *distantstore.Store { return distantstore.Start(*delay, *trace) }

// startNode starts a server on an empty bucket. The caller kills it.
func (b *bench) startNode(ctx context.Context, s *distantstore.Store, args ...string) (*server.Server, error) {
	return b.env.StartTidemark(ctx, append([]string{"--store", s.StoreURL()}, args...)...)
}

// startCluster starts three nodes on an empty bucket. The caller closes them.
func (b *bench) startCluster(ctx context.Context, s *distantstore.Store, args ...string) (*cluster.Cluster, error) {
	dir, err := os.MkdirTemp(b.env.Dir, "cluster")
	if err != nil {
		return nil, err
	}
	return cluster.Start(ctx, cluster.Options{Install: b.env.Install, Binary: b.env.Binary, Dir: dir, Args: append([]string{"--store", s.StoreURL()}, args...)})
}

// createTopic returns once the object topic has taken a record, which has no value.
func createTopic(ctx context.Context, partitions int32, addrs ...string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(ctx, partitions, -1, map[string]*string{"tidemark.storage": new("object")}, name)
	if err != nil {
		return err
	}
	return client.ProduceSync(ctx, &kgo.Record{Topic: name}).FirstErr()
}
