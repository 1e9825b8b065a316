package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// coldReadRate is the pace of the cold reader, in bytes a second.
const coldReadRate = 32 << 20

// background sets a server to work during a latency phase, and returns when it has seen that work done.
type background func(context.Context) error

// prepareBackground writes the backlogs of a scenario: "quiet", or any of retention, compaction and cold joined by "+".
func prepareBackground(ctx context.Context, v *variant, scenario, prefix string, size int64) (work []background, err error) {
	for kind := range strings.SplitSeq(scenario, "+") {
		switch topic := prefix + "." + kind; kind {
		case "quiet":
		case "retention":
			_, err = fillBacklog(ctx, v, topic, 2*size, recordBytes)
			work = append(work, func(ctx context.Context) error { return expire(ctx, v, topic) })
		case "compaction":
			_, err = fillBacklog(ctx, v, topic, size, recordBytes)
			work = append(work, func(ctx context.Context) error { return compactTopic(ctx, v, topic) })
		case "cold":
			records, fillErr := fillBacklog(ctx, v, topic, size, recordBytes)
			files, listErr := recordFiles(filepath.Join(v.server.DataDir(), topic+"-0"), topic)
			err = errors.Join(fillErr, listErr, evict(files))
			work = append(work, func(ctx context.Context) error { return readCold(ctx, v, topic, records) })
		default:
			err = fmt.Errorf("unknown background work %q", kind)
		}
		if err != nil {
			return nil, err
		}
	}
	return work, nil
}

// fillBacklog writes about size bytes to a new topic of one partition, in batches of 16 KiB, and seals them. Keys are drawn at
// random, ten records to a key on average. It returns the number of records.
func fillBacklog(ctx context.Context, v *variant, topic string, size int64, valueBytes int) (int64, error) {
	plain := *v
	plain.topicConfigs = map[string]string{"segment.bytes": strconv.Itoa(256 << 20), "segment.ms": "600000"}
	if v.process != "kafka" {
		plain.topicConfigs["tidemark.flush"] = "os" // only to fill it sooner
	}
	if err := createTopic(ctx, &plain, topic, 1); err != nil {
		return 0, err
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(v.addr), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchMaxBytes(16<<10),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond))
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
func await(ctx context.Context, what string, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for !done() {
		if err := pause(ctx, 10*time.Millisecond); err != nil {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
	}
	return nil
}

func expire(ctx context.Context, v *variant, topic string) error {
	if err := setTopic(ctx, v, topic, "retention.ms", "1800000"); err != nil {
		return err
	}
	return await(ctx, "retention", func() bool {
		_, err := os.Stat(kafkalog.RecordFile(filepath.Join(v.server.DataDir(), topic+"-0"), 0))
		return errors.Is(err, fs.ErrNotExist)
	})
}

func readCold(ctx context.Context, v *variant, topic string, records int64) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(v.addr), kgo.ConsumeTopics(topic))
	if err != nil {
		return err
	}
	defer c.Close()
	for seen, began := 0, time.Now(); int64(seen) < records; {
		fetches := c.PollFetches(ctx)
		seen += fetches.NumRecords()
		if err := errors.Join(fetches.Err(), pause(ctx, dueAt(seen, coldReadRate/recordBytes)-time.Since(began))); err != nil {
			return err
		}
	}
	return nil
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
