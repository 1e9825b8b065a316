package kafkalog_test

import (
	"context"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func record(at time.Time, key, value string) batch.Batch {
	b := batch.NewBuilder(batch.BuilderOptions{})
	b.Add(at.UnixMilli(), []byte(key), []byte(value))
	return must(b.Build())
}

func ExampleLog_Compact() {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	defer func() { _ = env.Close() }()
	config := kafkalog.DefaultConfig()
	config.Policy = kafkalog.PolicyCompact
	l := must(kafkalog.Open(env, "prices-0", kafkalog.Options{Config: config}))

	for _, price := range []string{"40", "45", "42"} {
		must(l.Append(record(time.Now(), "chair", price), kafkalog.AppendOptions{}))
	}
	must(l.Roll()) // the active segment is never compacted
	durable := must(l.SyncTo())
	must(l.Compact(context.Background(), kafkalog.CompactionOptions{LastStable: l.LastStable(durable)}))

	read := must(l.Read(0, 1<<20))
	fmt.Println(len(read.Batches), "batch, at offset", read.StartOffset)
	// Output: 1 batch, at offset 2
}

func ExampleLog_AdvanceDeliveryWatermark() {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	defer func() { _ = env.Close() }()
	config := kafkalog.DefaultConfig()
	config.ScheduledDelivery = true
	l := must(kafkalog.Open(env, "jobs-0", kafkalog.Options{Config: config}))

	noon := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	must(l.Append(record(noon, "job", "lunch"), kafkalog.AppendOptions{}))
	must(l.Append(record(noon.Add(4*time.Hour), "job", "tea"), kafkalog.AppendOptions{}))

	due := must(l.AdvanceDeliveryWatermark(noon.Add(time.Minute)))
	read := must(l.ReadRaw(0, due.Watermark, 1<<20))
	fmt.Println("delivered through offset", read.LastOffset, "and more at", due.Next.UTC().Format("15:04:05.000"))
	// Output: delivered through offset 0 and more at 16:00:00.250
}

// lamportClock is a kafkalog.StampSource.
type lamportClock struct {
	mu   sync.Mutex
	last uint64
}

func (c *lamportClock) NextStamp() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last++
	return c.last
}

func (c *lamportClock) Observe(stamp uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = max(c.last, stamp)
}

func ExampleLog_SetStampSource() {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	defer func() { _ = env.Close() }()
	var clock lamportClock
	for _, dir := range []string{"orders-0", "payments-0"} {
		l := must(kafkalog.Open(env, dir, kafkalog.Options{}))
		if err := l.SetStampSource(&clock); err != nil {
			log.Fatal(err)
		}
		appended := must(l.Append(record(time.Now(), "order-1", "paid"), kafkalog.AppendOptions{}))
		stamp, _, err := l.StampForOffset(appended.BaseOffset)
		fmt.Println(dir, "offset", appended.BaseOffset, "has stamp", must(stamp, err))
	}
	// Output:
	// orders-0 offset 0 has stamp 1
	// payments-0 offset 0 has stamp 2
}
