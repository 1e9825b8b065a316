package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/vfs"
)

// fillBacklog writes about size bytes to a new topic, in batches of 16 KiB, and seals them. Keys are drawn at
// random, ten records to a key on average. It returns the number of records.
func fillBacklog(ctx context.Context, v *variant, topic string, partitions int, size int64, valueBytes int) (int64, error) {
	configs := map[string]string{"segment.bytes": strconv.Itoa(256 << 20), "segment.ms": "600000"}
	batchBytes := int32(16 << 10)
	switch {
	case v.topicConfigs["tidemark.storage"] == "object":
		configs = nil
		batchBytes = 1_000_000 // only five batches are in flight for each round trip to the store
	case v.process != "kafka":
		configs["tidemark.flush"] = "os" // only to fill it sooner
	}
	if err := createTopic(ctx, v.withConfigs(configs), topic, partitions); err != nil {
		return 0, err
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(v.addr), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchMaxBytes(batchBytes),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond), kgo.MaxBufferedRecords(50_000))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	const overhead = 24 // of a record: its key and framing
	count, rng, values := size/int64(valueBytes+overhead), rand.New(rand.NewPCG(1, 2)), workloads[0].values()
	sent, old := kgo.AbortingFirstErrPromise(c), time.Now().Add(-time.Hour)
	for i := range count {
		key := strconv.AppendInt(make([]byte, 0, 16), 1e15+rng.Int64N(count/10+1), 10)
		c.Produce(ctx, &kgo.Record{Key: key, Value: values[i%int64(len(values))][:valueBytes], Timestamp: old}, sent.Promise())
	}
	if err := sent.Err(); err != nil {
		return 0, err
	}
	return count, c.ProduceSync(ctx, kgo.KeyStringRecord("last", "an hour later, so it rolls the segment")).FirstErr()
}

func setTopic(ctx context.Context, v *variant, topic, name, value string) error {
	return administer(v, func(admin *kadm.Client) error {
		altered, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
		if err != nil {
			return err
		}
		return altered[0].Err
	})
}

// await polls until done is true, for five minutes at most.
func await(ctx context.Context, what string, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for {
		isDone, err := done()
		if isDone {
			return nil
		}
		if err == nil {
			err = pause(ctx, 10*time.Millisecond)
		}
		if err != nil {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
	}
}

// quiesce writes out the page cache and waits until deletions have stopped freeing space, so that one phase does not pay for another.
func quiesce(ctx context.Context, dir string) error {
	for before := int64(0); ; {
		syscall.Sync()
		free, _, err := vfs.OS().(vfs.SpaceReporter).Space(dir)
		if err != nil || free < before+1<<20 {
			return err
		}
		before = free
		if err := pause(ctx, 400*time.Millisecond); err != nil {
			return err
		}
	}
}
