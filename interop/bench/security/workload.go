package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/server"
)

// The figures of a sample.
const (
	produceRate = iota
	produceEfficiency
	consumeRate
	consumeEfficiency
)

var sampleNames = [...]string{"produce, MiB/s", "produce, MiB per server CPU second", "consume, MiB/s", "consume, MiB per server CPU second"}

type sample [len(sampleNames)]float64

// workload writes records of 1 KiB to a new topic of one partition over mutual TLS, and reads them back.
type workload struct {
	records, uncounted int
	batchBytes         int32
}

func (w workload) run(ctx context.Context, s *server.Secured) (result sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	topic := "bench-" + rand.Text()
	client, err := s.Client("bench", kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(w.batchBytes), kgo.FetchMaxPartitionBytes(w.batchBytes), kgo.MetadataMinAge(20*time.Millisecond))
	if err != nil {
		return result, err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	if _, err := admin.CreateTopic(ctx, 1, 1, map[string]*string{"file.delete.delay.ms": new("0")}, topic); err != nil {
		return result, err
	}
	value := make([]byte, 1<<10)
	if err := client.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil { // waits for the leader
		return result, err
	}
	result[produceRate], result[produceEfficiency] = w.measure(s, func() {
		failed := kgo.AbortingFirstErrPromise(client)
		for range w.records {
			client.Produce(ctx, &kgo.Record{Value: value}, failed.Promise())
		}
		err = failed.Err()
	})
	client.AddConsumeTopics(topic)
	first := client.PollRecords(ctx, 1).Err()
	result[consumeRate], result[consumeEfficiency] = w.measure(s, func() {
		for n := 0; n < w.records && err == nil; {
			fetches := client.PollFetches(ctx)
			n, err = n+fetches.NumRecords(), fetches.Err()
		}
	})
	_, deleted := admin.DeleteTopic(ctx, topic)
	return result, errors.Join(err, first, deleted)
}

func (w workload) measure(s *server.Secured, work func()) (perSecond, perCPUSecond float64) {
	cpu, began := cpuTime(s.PID()), time.Now()
	work()
	mib := float64(w.records-w.uncounted) / (1 << 10)
	return mib / time.Since(began).Seconds(), mib / (cpuTime(s.PID()) - cpu).Seconds()
}

// cpuTime sums the threads' scheduler statistics, because the ticks of /proc/PID/stat are too coarse for a difference of 3%.
func cpuTime(pid int) (total time.Duration) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, file := range files {
		var running time.Duration
		text, _ := os.ReadFile(file) // the thread may have ended
		_, _ = fmt.Sscan(string(text), &running)
		total += running
	}
	return total
}
