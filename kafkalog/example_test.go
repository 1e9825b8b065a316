package kafkalog_test

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func Example() {
	// The zero EnvOptions use the real file system; this one forgets everything.
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	defer env.Close()

	l, err := kafkalog.Open(env, "data/orders-0", kafkalog.Options{})
	if err != nil {
		log.Fatal(err)
	}

	b := batch.NewBuilder(batch.BuilderOptions{Codec: batch.Zstd})
	b.Add(1700000000000, []byte("order-1"), []byte("two chairs"))
	b.Add(1700000000001, []byte("order-2"), []byte("one table"))
	records, err := b.Build()
	if err != nil {
		log.Fatal(err)
	}
	appended, err := l.Append(records, kafkalog.AppendOptions{LeaderEpoch: 0})
	if err != nil {
		log.Fatal(err)
	}
	if err := l.Sync(); err != nil { // durable from here on
		log.Fatal(err)
	}
	fmt.Println("offsets", appended.BaseOffset, "to", appended.LastOffset)

	read, err := l.Read(0, 1<<20)
	if err != nil {
		log.Fatal(err)
	}
	for _, b := range read.Batches {
		records := b.Records(batch.Limits{})
		for records.Next() {
			r := records.Record()
			fmt.Printf("%d: %s = %s\n", r.Offset, r.Key, r.Value)
		}
		if err := records.Err(); err != nil {
			log.Fatal(err)
		}
		records.Close()
	}
	// Output:
	// offsets 0 to 1
	// 0: order-1 = two chairs
	// 1: order-2 = one table
}

func ExampleOpen() {
	ctx := context.Background()
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()}) // without FS, the real file system
	defer env.Close()
	orders := must(kafkalog.Open(env, "orders-0", kafkalog.Options{}))
	defer orders.Close()

	order := kafkalog.Record{Key: []byte("order-1"), Value: []byte("two chairs")}
	appended := must(orders.AppendRecords(ctx, kafkalog.AppendOptions{}, order)) // durable from here on

	for record, err := range orders.ReadRecords(ctx, appended.BaseOffset, kafkalog.End, kafkalog.ReadOptions{}) {
		fmt.Printf("%s\n", must(record, err).Value)
	}
	// Output: two chairs
}

func ExampleLog_AppendRecords() {
	ctx := context.Background()
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	defer env.Close()

	orders := must(kafkalog.Open(env, "orders-0", kafkalog.Options{}))
	defer orders.Close()
	must(orders.AppendRecords(ctx, kafkalog.AppendOptions{}, kafkalog.Record{Value: []byte("paid")})) // durable from here on
	for record, err := range orders.ReadRecords(ctx, 0, kafkalog.End, kafkalog.ReadOptions{}) {
		fmt.Printf("%s\n", must(record, err).Value)
	}
	// Output: paid
}

// A reader follows the log until nothing has come for a while.
func ExampleLog_WaitPast() {
	ctx := context.Background()
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	defer env.Close()
	orders := must(kafkalog.Open(env, "orders-0", kafkalog.Options{}))
	defer orders.Close()
	must(orders.AppendRecords(ctx, kafkalog.AppendOptions{}, kafkalog.Record{Value: []byte("paid")}))

	for next := orders.LogStart(); ; {
		end := must(orders.WaitPast(ctx, next, time.Millisecond))
		if end <= next {
			break
		}
		for record, err := range orders.ReadRecords(ctx, next, end, kafkalog.ReadOptions{}) {
			fmt.Printf("%s\n", must(record, err).Value)
		}
		next = end
	}
	// Output: paid
}

func ExampleLog_SyncTo() {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	defer env.Close()

	orders := must(kafkalog.Open(env, "orders-0", kafkalog.Options{}))
	records := batch.NewBuilder(batch.BuilderOptions{})
	records.Add(time.Now().UnixMilli(), []byte("order-1"), []byte("two chairs"))
	must(orders.Append(must(records.Build()), kafkalog.AppendOptions{}))
	fmt.Println("durable below offset", must(orders.SyncTo()))
	// Output: durable below offset 1
}

// Records can go from the file to a connection without being copied: WriteTo uses sendfile where both can.
func ExampleLog_ReadRegions() {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	defer env.Close()
	l, err := kafkalog.Open(env, "data/orders-0", kafkalog.Options{})
	if err != nil {
		log.Fatal(err)
	}
	b := batch.NewBuilder(batch.BuilderOptions{})
	b.Add(1700000000000, nil, []byte("hello"))
	records, err := b.Build()
	if err != nil {
		log.Fatal(err)
	}
	if _, err := l.Append(records, kafkalog.AppendOptions{LeaderEpoch: 0}); err != nil {
		log.Fatal(err)
	}

	regions, err := l.ReadRegions(0, l.LogEnd(), 1<<20)
	if err != nil {
		log.Fatal(err)
	}
	defer regions.Release()
	var conn bytes.Buffer // a *net.TCPConn in a server
	n, err := regions.WriteTo(&conn)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n == regions.Len(), n == l.Size())
	// Output: true true
}

// A check reads everything again, so it finds what a disk has changed since.
func ExampleLog_CheckCounted() {
	fsys := memfs.New()
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: fsys})
	defer env.Close()
	l, err := kafkalog.Open(env, "data/orders-0", kafkalog.Options{})
	if err != nil {
		log.Fatal(err)
	}
	b := batch.NewBuilder(batch.BuilderOptions{})
	b.Add(1700000000000, nil, []byte("hello"))
	records, err := b.Build()
	if err != nil {
		log.Fatal(err)
	}
	if _, err := l.Append(records, kafkalog.AppendOptions{LeaderEpoch: 0}); err != nil {
		log.Fatal(err)
	}

	f, err := fsys.Open("data/orders-0/00000000000000000000.log", vfs.ReadWrite)
	if err != nil {
		log.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("H"), 70); err != nil { // in the value
		log.Fatal(err)
	}
	findings, counts := l.CheckCounted()
	fmt.Println("read", counts.Batches, "batch of", counts.Records, "record")
	for _, finding := range findings {
		fmt.Println(finding.File, "at", finding.Position)
	}
	// Output:
	// read 1 batch of 1 record
	// data/orders-0/00000000000000000000.log at 0
}
