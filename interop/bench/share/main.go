// Command share measures how fast a share group drains a topic, beside Apache Kafka in one run, and prints a Markdown table. With
// -sync both servers sync each acknowledgement before they confirm it; without, neither does.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/server"
)

var (
	records = flag.Int64("records", 1_000_000, "records of 256 bytes")
	members = flag.Int("members", 4, "members, on one partition")
	warmUp  = flag.Int("warm-up", 5, "rounds that are not counted, for Kafka's JIT")
	rounds  = flag.Int("rounds", 5, "rounds of which the median counts")
	synced  = flag.Bool("sync", true, "sync acknowledgements to disk")
)

const topic = "jobs"

func main() {
	flag.Parse()
	if err := driver.With(run); err != nil {
		log.Fatal(err)
	}
}

func prepare(env driver.Env) (servers [2]*server.Server, err error) {
	ours := server.TidemarkOptions{Dir: filepath.Join(env.Dir, "ours"), Binary: env.Binary, Args: []string{"--topic-default", "tidemark.flush=os"}}
	kafka := server.KafkaOptions{Dir: env.Dir, Heap: "1g", Settings: map[string]string{
		"group.share.heartbeat.interval.ms": "200", "group.share.min.heartbeat.interval.ms": "200", // Kafka assigns in a later heartbeat
	}}
	if *synced {
		ours.Args, kafka.Settings["log.flush.interval.messages"] = nil, "1"
	}
	servers[0], err = server.NewTidemark(ours)
	if err == nil {
		servers[1], err = server.NewKafka(env.Install, kafka)
	}
	return servers, err
}

func run(env driver.Env) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	defer cancel()
	servers, err := prepare(env)
	if err != nil {
		return err
	}
	for _, s := range servers {
		if err := s.Start(ctx); err != nil {
			return err
		}
		defer func() { _ = s.Kill() }()
		if err := fill(ctx, s.Addr()); err != nil {
			return err
		}
	}
	var rates [2][]float64
	for round := range *warmUp + *rounds {
		for i, s := range servers {
			rate, err := drain(ctx, s.Addr(), fmt.Sprint(round))
			if err != nil {
				return err
			}
			rates[i] = append(rates[i], rate)
		}
	}
	median := func(i int) float64 { return slices.Sorted(slices.Values(rates[i][*warmUp:]))[*rounds/2] }
	fmt.Printf("| accepted records/s | Tidemark | Kafka | ratio |\n|---|--:|--:|--:|\n| %d members, synced: %t | %.0f | %.0f | %.2f |\n",
		*members, *synced, median(0), median(1), median(0)/median(1))
	return nil
}

// fill configures one group for each round, and writes the records.
func fill(ctx context.Context, address string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ProducerBatchMaxBytes(64<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer client.Close()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for round := range *warmUp + *rounds {
		req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: fmt.Sprint(round),
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
		})
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	_, err = kadm.NewClient(client).CreateTopic(ctx, 1, 1, nil, topic)
	if err = errors.Join(err, kerr.ErrorForCode(resp.Resources[0].ErrorCode)); err != nil {
		return err
	}
	failed, value := kgo.AbortingFirstErrPromise(client), make([]byte, 256)
	for range *records {
		client.Produce(ctx, &kgo.Record{Topic: topic, Value: value}, failed.Promise())
	}
	return failed.Err()
}

// drain returns the rate from the first delivery to the last.
func drain(ctx context.Context, address, group string) (float64, error) {
	ctx, finish := context.WithCancel(ctx)
	defer finish()
	var first, last atomic.Pointer[time.Time]
	var count atomic.Int64
	workers, ctx := errgroup.WithContext(ctx)
	for range *members {
		workers.Go(func() error {
			client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ShareGroup(group), kgo.ConsumeTopics(topic),
				kgo.ShareMaxRecords(500), kgo.FetchMaxWait(10*time.Millisecond))
			if err != nil {
				return err
			}
			defer client.Close()
			for {
				fetches := client.PollFetches(ctx)
				if err := fetches.Err(); err != nil {
					return err
				}
				first.CompareAndSwap(nil, new(time.Now()))
				client.MarkAcks(kgo.AckAccept)
				if count.Add(int64(fetches.NumRecords())) >= *records {
					last.Store(new(time.Now()))
					finish()
				}
			}
		})
	}
	if err := workers.Wait(); last.Load() == nil {
		return 0, err
	}
	return float64(*records) / last.Load().Sub(*first.Load()).Seconds(), nil
}
