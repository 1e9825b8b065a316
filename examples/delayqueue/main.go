// Command delayqueue schedules three jobs out of order and works on each when it is due. It needs a running `tidemark serve`.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	server := flag.String("server", "127.0.0.1:9092", "the Kafka listener")
	flag.Parse()
	if err := run(*server); err != nil {
		log.Fatal(err)
	}
}

func run(server string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	producer, err := kgo.NewClient(kgo.SeedBrokers(server))
	if err != nil {
		return err
	}
	defer producer.Close()
	admin, topic := kadm.NewClient(producer), fmt.Sprint("delayqueue-", time.Now().UnixMilli())
	if _, err := admin.CreateTopic(ctx, 1, -1, map[string]*string{"delivery.mode": new("scheduled")}, topic); err != nil {
		return err
	}
	defer func() { _, _ = admin.DeleteTopic(ctx, topic) }()

	// The timestamp is the due time. A batch is due with its latest record, so each job is sent on its own.
	began := time.Now()
	for _, delay := range []time.Duration{24 * time.Hour, 2 * time.Second, time.Second} {
		job := &kgo.Record{Topic: topic, Value: []byte("due in " + delay.String()), Timestamp: began.Add(delay)}
		if err := producer.ProduceSync(ctx, job).FirstErr(); err != nil {
			return err
		}
	}

	worker, err := kgo.NewClient(kgo.SeedBrokers(server), kgo.ShareGroup("delayqueue"), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(500*time.Millisecond))
	if err != nil {
		return err
	}
	defer worker.Close()
	for done := 0; done < 2; { // tomorrow's job, at offset 0, holds up neither
		fetches := worker.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for job := range fetches.RecordsAll() {
			fmt.Printf("after %.1fs: offset %d, %s\n", time.Since(began).Seconds(), job.Offset, job.Value)
			job.Ack(kgo.AckAccept)
			done++
		}
	}
	return worker.FlushAcks(ctx)
}
