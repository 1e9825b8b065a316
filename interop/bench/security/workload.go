package main

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/proc"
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
	result[produceRate], result[produceEfficiency], err = w.measure(s, func() error {
		failed := kgo.AbortingFirstErrPromise(client)
		for range w.records {
			client.Produce(ctx, &kgo.Record{Value: value}, failed.Promise())
		}
		return failed.Err()
	})
	if err != nil {
		return result, err
	}
	client.AddConsumeTopics(topic)
	first := client.PollRecords(ctx, 1).Err()
	result[consumeRate], result[consumeEfficiency], err = w.measure(s, func() (err error) {
		for n := 0; n < w.records && err == nil; {
			fetches := client.PollFetches(ctx)
			n, err = n+fetches.NumRecords(), fetches.Err()
		}
		return err
	})
	_, deleted := admin.DeleteTopic(ctx, topic)
	return result, errors.Join(err, first, deleted)
}

func (w workload) measure(s *server.Secured, work func() error) (perSecond, perCPUSecond float64, _ error) {
	before, beforeErr := proc.CPU(s.PID())
	began := time.Now()
	err := work()
	seconds := time.Since(began).Seconds()
	after, afterErr := proc.CPU(s.PID())
	mib := float64(w.records-w.uncounted) / (1 << 10)
	return mib / seconds, mib / (after - before).Seconds(), errors.Join(err, beforeErr, afterErr)
}
