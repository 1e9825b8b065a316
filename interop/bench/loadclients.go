package main

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
)

// goClients is a [runningLoad] whose clients are in this process.
type goClients struct {
	job
	ctx       context.Context
	end       context.CancelCauseFunc
	clients   sync.WaitGroup
	began     time.Time
	starting  atomic.Int64 // clients without a first record
	measuring atomic.Bool
	records   atomic.Int64

	mu        sync.Mutex
	latencies []time.Duration
}

var errStopped = errors.New("the load has ended")

func startGoClients(ctx context.Context, j job) (*goClients, error) {
	c := &goClients{job: j, began: time.Now()}
	c.ctx, c.end = context.WithCancelCause(ctx)
	start := func(client func(started func()) error) {
		c.starting.Add(1)
		c.clients.Go(func() { c.end(client(sync.OnceFunc(func() { c.starting.Add(-1) }))) })
	}
	if j.client == bulkClient {
		start(c.produceInBulk)
	} else {
		leaders, err := c.findLeaders()
		if err != nil {
			return nil, err
		}
		for i := range j.producers {
			partition := i % j.partitions
			start(func(started func()) error { return c.produceSingly(leaders[partition], int32(partition), started) })
		}
	}
	for range j.groups {
		start(c.consume)
	}
	for c.starting.Load() > 0 {
		if pause(c.ctx, 10*time.Millisecond) != nil {
			c.clients.Wait()
			return nil, context.Cause(c.ctx)
		}
	}
	return c, nil
}

func (c *goClients) measure() error {
	c.measuring.Store(true)
	return nil
}

func (c *goClients) stop() error {
	c.measuring.Store(false)
	c.end(errStopped)
	return nil
}

func (c *goClients) result() (int64, []time.Duration, error) {
	c.clients.Wait()
	if err := context.Cause(c.ctx); !errors.Is(err, errStopped) {
		return 0, nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.records.Load(), c.latencies, nil
}

func (c *goClients) count() {
	if c.measuring.Load() {
		c.records.Add(1)
	}
}

// arrived times a record that was due so long after the clients began.
func (c *goClients) arrived(due time.Duration) {
	if !c.measuring.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latencies = append(c.latencies, time.Since(c.began)-due)
}

// findLeaders returns the address of each partition's leader.
func (c *goClients) findLeaders() ([]string, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.addr))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	described, err := awaitMetadata(c.ctx, client, c.topic)
	if err != nil {
		return nil, err
	}
	leaders := make([]string, c.partitions)
	for _, p := range described.Topics[0].Partitions {
		for _, b := range described.Brokers {
			if b.NodeID == p.Leader {
				leaders[p.Partition] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
			}
		}
	}
	if slices.Contains(leaders, "") {
		return nil, errors.New("a new partition has no leader")
	}
	return leaders, nil
}

// produceSingly sends one record in each request, at random times, and times it from the request to its response.
func (c *goClients) produceSingly(addr string, partition int32, started func()) error {
	w, err := dialWire(c.ctx, addr)
	if err != nil {
		return err
	}
	context.AfterFunc(c.ctx, w.close)
	builder := batch.NewBuilder(batch.BuilderOptions{})
	builder.Add(time.Now().UnixMilli(), nil, make([]byte, c.valueBytes))
	records, err := builder.Build()
	if err != nil {
		return err
	}
	const version, headerTags = 9, 1
	request := &kmsg.ProduceRequest{Version: version, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: c.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records}},
	}}}
	interval := float64(time.Second) * float64(c.producers) / float64(c.rate)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for due := time.Duration(0); ; {
		select {
		case <-timer.C:
		case <-c.ctx.Done():
			return nil
		}
		sent := time.Since(c.began)
		answer, err := w.ask(request)
		if err != nil {
			return err
		}
		response := kmsg.ProduceResponse{Version: version}
		if err := response.ReadFrom(answer[headerTags:]); err != nil {
			return err
		}
		switch err := refusal(&response, 1); {
		case err == nil:
			started()
			c.count()
			c.arrived(sent)
		case c.measuring.Load() || !kerr.IsRetriable(err): // Kafka answers the creation of a topic before it leads the partitions
			return err
		}
		if !c.measuring.Load() {
			due = sent
		}
		due += time.Duration(rand.ExpFloat64() * interval)
		timer.Reset(due - time.Since(c.began))
	}
}

// timedEvery is how many records of a bulk load come for each whose key is the time at which it was sent.
const timedEvery = 1021

func (c *goClients) produceInBulk(started func()) error {
	const batchBytes = 128 << 10
	w := workloads[0]
	if c.isLZ4 {
		w = workloads[1]
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.DefaultProduceTopic(c.topic), kgo.ProducerBatchCompression(w.codec),
		kgo.ProducerBatchMaxBytes(batchBytes), kgo.ProducerLinger(5*time.Millisecond), kgo.MaxBufferedRecords(50_000),
		kgo.RecordPartitioner(kgo.UniformBytesPartitioner(batchBytes, false, false, nil)), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	acknowledged := func(r *kgo.Record, err error) {
		if err != nil {
			c.end(err)
			return
		}
		c.count()
		if r.Key == nil {
			return
		}
		started()
		if c.groups == 0 {
			c.arrived(time.Duration(binary.BigEndian.Uint64(r.Key)))
		}
	}
	values := w.values()
	for sent := 0; c.ctx.Err() == nil; {
		key := binary.BigEndian.AppendUint64(nil, uint64(time.Since(c.began)))
		for range timedEvery {
			client.Produce(c.ctx, &kgo.Record{Key: key, Value: values[sent%len(values)]}, acknowledged)
			key = nil
			sent++
		}
	}
	return nil
}

func (c *goClients) consume(started func()) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.ConsumeTopics(c.topic), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(c.ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		started()
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Key != nil {
				c.arrived(time.Duration(binary.BigEndian.Uint64(r.Key)))
			}
		})
	}
}
