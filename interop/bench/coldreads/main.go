// Command coldreads times reads of many small partitions just after a start, on a store that delays each request, beside the last
// release. It prints a Markdown table.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	partitions, recordsPerPartition, recordBytes = 160, 15, 13_000
	days, rowsPerDay                             = 1095, 500
	// settleTime lets the work of a start end.
	settleTime = 3 * time.Second
)

var (
	delay       = flag.Duration("delay", 40*time.Millisecond, "what the store adds to each request")
	withRelease = flag.Bool("release", true, "also measure the last release")
	firstRecord = time.Now().Add(-time.Minute)
)

type step func(context.Context, *server.Server) error

type scenario struct {
	title      string
	args       []string
	fill, read step
}

var scenarios = []scenario{
	// The low threshold spreads the records over many objects, as light traffic does.
	{"lookup by time on 160 partitions of an object topic", []string{"--upload.threshold", "2MiB"}, fillTopic, lookUpByTime},
	{"a sum over 1,095 daily partitions with a lake", nil, fillTable(true), sum},
	{"a sum over 1,095 daily partitions without a lake", nil, fillTable(false), sum},
}

func main() {
	flag.Parse()
	if err := driver.With(run); err != nil {
		log.Fatal(err)
	}
}

func run(env driver.Env) error {
	if err := distantstore.AdmitNodes(env.Dir); err != nil {
		return err
	}
	fmt.Printf("| store with %v a request | first, s | GETs | again, s | GETs again |\n|---|---|---|---|---|\n", *delay)
	if err := measureAll(env, "this tree"); err != nil || !*withRelease {
		return err
	}
	released, err := env.Program(true)
	if err != nil {
		return err
	}
	env.Binary = released
	return measureAll(env, "last release")
}

func measureAll(env driver.Env, build string) error {
	for _, s := range scenarios {
		cells, err := measure(env, s, build)
		if err != nil {
			return fmt.Errorf("%s, %s: %w", s.title, build, err)
		}
		fmt.Printf("| %s, %s | %s |\n", s.title, build, strings.Join(cells, " | "))
	}
	return nil
}

func measure(env driver.Env, s scenario, build string) (cells []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	store := distantstore.Start(*delay, false)
	defer store.Close()
	args := []string{"--store", store.StoreURL(), "--memory-limit", "1GiB", "--sql-python", env.Install.Path("venv", "bin", "python")}
	node, err := env.StartTidemark(ctx, append(args, s.args...)...)
	if err != nil {
		return nil, err
	}
	defer func() { _ = node.Kill() }()
	if err := s.fill(ctx, node); err != nil {
		return nil, err
	}
	if err := node.Stop(ctx); err != nil {
		return nil, err
	}
	if err := node.Start(ctx); err != nil {
		return nil, err
	}
	if err := query(ctx, node, "SELECT sum(range) FROM range(100)", 4950); err != nil { // which starts a worker
		return nil, err
	}
	time.Sleep(settleTime)
	for _, read := range []string{"first", "again"} {
		before := store.Since(distantstore.Requests{})
		began := time.Now()
		err := s.read(ctx, node)
		elapsed := time.Since(began).Seconds()
		gets := store.Since(before).Gets
		seconds := fmt.Sprintf("%.2f", elapsed)
		if err != nil {
			log.Printf("%s: %v", s.title, err)
			seconds = "fails after " + seconds
		} else {
			figure.Add(s.title, build+", "+read+", s", elapsed)
			figure.Add(s.title, build+", "+read+", GETs", float64(gets))
		}
		cells = append(cells, seconds, fmt.Sprint(gets))
	}
	return cells, nil
}

func fillTopic(ctx context.Context, node *server.Server) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(node.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(ctx, partitions, -1, map[string]*string{"tidemark.storage": new("object")}, "t")
	for i := 0; i < recordsPerPartition && err == nil; i++ {
		var records []*kgo.Record
		for p := range int32(partitions) {
			value := make([]byte, recordBytes)
			_, _ = rand.Read(value) // which never fails
			records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: value, Timestamp: firstRecord.Add(time.Duration(i) * time.Millisecond)})
		}
		err = client.ProduceSync(ctx, records...).FirstErr()
	}
	return err
}

func lookUpByTime(ctx context.Context, node *server.Server) error {
	const want = 10
	client, err := kgo.NewClient(kgo.SeedBrokers(node.Addr()), kgo.RequestTimeoutOverhead(time.Minute))
	if err != nil {
		return err
	}
	defer client.Close()
	found, err := kadm.NewClient(client).ListOffsetsAfterMilli(ctx, firstRecord.UnixMilli()+want, "t")
	if err != nil {
		return err
	}
	for p := range int32(partitions) {
		if listed := found["t"][p]; listed.Offset != want {
			return fmt.Errorf("partition %d has offset %d: %v", p, listed.Offset, listed.Err)
		}
	}
	return nil
}

func fillTable(lake bool) step {
	return func(ctx context.Context, node *server.Server) error {
		client, err := tableclient.Dial(node.FlightAddr())
		if err != nil {
			return err
		}
		defer client.Close()
		schema := arrow.NewSchema([]arrow.Field{{Name: "day", Type: arrow.PrimitiveTypes.Date32}, {Name: "n", Type: arrow.PrimitiveTypes.Int64},
			{Name: "text", Type: arrow.BinaryTypes.String}}, nil)
		if _, err := client.CreateTable(ctx, "t", schema, protocol.Options{PartitionBy: []string{"day"}, Lake: lake}); err != nil {
			return err
		}
		w, err := client.NewWriter(ctx, "t", tableclient.WriterOptions{})
		if err != nil {
			return err
		}
		builder := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		for n := range int64(days * rowsPerDay) {
			builder.Field(0).(*array.Date32Builder).Append(arrow.Date32(n / rowsPerDay))
			builder.Field(1).(*array.Int64Builder).Append(n)
			builder.Field(2).(*array.StringBuilder).Append(rand.Text())
		}
		err = errors.Join(w.Write(builder.NewRecordBatch()), w.Close())
		if err == nil && lake {
			_, err = client.SyncTable(ctx, "t")
		}
		return err
	}
}

func sum(ctx context.Context, node *server.Server) error {
	const rows = days * rowsPerDay
	return query(ctx, node, "SELECT sum(n) FROM t", rows*(rows-1)/2)
}

func query(ctx context.Context, node *server.Server, text string, want int64) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node.HTTPAddr()+"/v0/sql", strings.NewReader(text))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && !strings.Contains(string(body), fmt.Sprint(want)) {
		return fmt.Errorf("%s gives %s, not %d", text, body, want)
	}
	return err
}
