// Command tiered measures a cold read of a tiered topic on SeaweedFS beside parallel range GETs of the same objects: first with
// all processes on all cores, then with half of the cores for the store alone. It needs Linux's taskset.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

const (
	topic       = "cold"
	recordBytes = 1 << 10
	parallel    = 16
)

func main() {
	size := flag.Int64("mib", 2048, "size of the topic in MiB")
	rounds := flag.Int("rounds", 9, "measurements of each kind; the median counts")
	flag.Parse()
	if err := driver.With(func(env driver.Env) error { return run(env, *size<<20/recordBytes, max(*rounds, 1)) }); err != nil {
		log.Fatal(err)
	}
}

func run(env driver.Env, records int64, rounds int) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Minute)
	defer cancel()
	s3, err := server.NewSeaweed(env.Install, env.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = s3.Kill() }()
	if err := s3.Start(ctx); err != nil {
		return err
	}
	user := server.SeaweedClient()
	if err := errors.Join(os.Setenv("AWS_ACCESS_KEY_ID", user.AccessKey), os.Setenv("AWS_SECRET_ACCESS_KEY", user.SecretKey)); err != nil {
		return err
	}
	bucket, err := server.MakeSeaweedBucket(ctx, s3.Addr(), "tiered")
	if err != nil {
		return err
	}
	node, err := env.StartTidemark(ctx, "--store", bucket, "--remote.log.manager.task.interval.ms", "500")
	if err != nil {
		return err
	}
	defer func() { _ = node.Kill() }()
	if err := fill(ctx, node.Addr(), records); err != nil {
		return err
	}
	fmt.Print("All processes share the cores:\n\n")
	if err := compare(ctx, node, bucket, records, rounds); err != nil {
		return err
	}
	cores := runtime.NumCPU() // the server inherits this process's when it restarts
	if err := errors.Join(pin(ctx, os.Getpid(), 0, cores/2), pin(ctx, s3.PID(), cores/2, cores)); err != nil {
		return err
	}
	fmt.Print("\nThe store has half of the cores to itself:\n\n")
	return compare(ctx, node, bucket, records, rounds)
}

// pin confines a process to the cores in [from, to).
func pin(ctx context.Context, pid, from, to int) error {
	out, err := exec.CommandContext(ctx, "taskset", "-apc", fmt.Sprintf("%d-%d", from, to-1), strconv.Itoa(pid)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("taskset: %w: %s", err, out)
	}
	return nil
}

// fill returns when all records have left the local disk.
func fill(ctx context.Context, addr string, records int64) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(128<<10))
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	if _, err := admin.CreateTopic(ctx, 1, 1, map[string]*string{
		"remote.storage.enable": new("true"), "local.retention.ms": new("2000"),
		"segment.bytes": new("134217728"), "file.delete.delay.ms": new("0"),
	}, topic); err != nil {
		return err
	}
	var sent kgo.FirstErrPromise
	for range records {
		value := make([]byte, recordBytes)
		_, _ = rand.Read(value) // never fails
		client.Produce(ctx, kgo.SliceRecord(value), sent.Promise())
	}
	if err := sent.Err(); err != nil {
		return err
	}
	for tick := time.Tick(200 * time.Millisecond); ; <-tick {
		if local, err := admin.ListLocalLogStartOffsets(ctx, topic); err != nil || local[topic][0].Offset == records {
			return err
		}
	}
}

func compare(ctx context.Context, node *server.Server, bucket string, records int64, rounds int) error {
	store, err := cloud.Open(ctx, bucket, cloud.Options{})
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }()
	readers := []struct {
		name  string
		read  func() (int64, error)
		rates []float64
	}{
		{name: "Fetch of one partition, 1 MiB at a time, after a restart", read: func() (int64, error) { return fetch(node.Addr(), records) }},
		{name: "16 parallel range GETs of 1 MiB", read: func() (int64, error) { return get(ctx, store, 1<<20) }},
		{name: "16 parallel range GETs of 8 MiB", read: func() (int64, error) { return get(ctx, store, 8<<20) }},
		{name: "16 parallel range GETs of 16 MiB", read: func() (int64, error) { return get(ctx, store, 16<<20) }},
	}
	for range rounds {
		if err := errors.Join(node.Stop(ctx), node.Start(ctx)); err != nil {
			return err
		}
		for i, r := range readers {
			began := time.Now()
			n, err := r.read()
			if err != nil {
				return fmt.Errorf("%s: %w", r.name, err)
			}
			readers[i].rates = append(r.rates, float64(n)/1e6/time.Since(began).Seconds())
		}
	}
	fmt.Println("| reader | MB/s | Fetch as a share of it |\n|---|---|---|")
	for _, r := range readers {
		slices.Sort(r.rates)
		fmt.Printf("| %s | %.0f | %.0f%% |\n", r.name, r.rates[rounds/2], 100*readers[0].rates[rounds/2]/r.rates[rounds/2])
	}
	return nil
}

func get(ctx context.Context, store objstore.Store, size int64) (total int64, err error) {
	page, err := store.List(ctx, objstore.ListRequest{Prefix: "tiered/"})
	if err != nil {
		return 0, err
	}
	buffers := make(chan []byte, parallel)
	for range parallel {
		buffers <- make([]byte, size)
	}
	var group errgroup.Group
	for _, o := range page.Objects {
		total += o.Size
		for at := int64(0); at < o.Size; at += size {
			buffer := <-buffers
			group.Go(func() error {
				defer func() { buffers <- buffer }()
				return store.ReadRange(ctx, o.Key, buffer[:min(size, o.Size-at)], at)
			})
		}
	}
	return total, group.Wait()
}

// fetch reads the topic into one buffer and, like get, does not decode records.
func fetch(addr string, records int64) (total int64, err error) {
	conn, err := net.DialTimeout("tcp", addr, time.Minute)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }()
	request := kmsg.NewPtrFetchRequest()
	request.Version, request.ReplicaID, request.MinBytes, request.MaxWaitMillis = 4, -1, 1, 500
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20}}}}
	buffer := make([]byte, 2<<20)
	for next := &request.Topics[0].Partitions[0].FetchOffset; *next < records; {
		data, err := roundTrip(conn, request, buffer)
		total += int64(len(data))
		for err == nil && len(data) > 0 {
			var b batch.Batch
			if b, data, err = batch.Next(data); err == nil {
				*next = b.NextOffset()
			}
		}
		if err != nil {
			return 0, err
		}
	}
	return total, nil
}

func roundTrip(conn net.Conn, request *kmsg.FetchRequest, buffer []byte) ([]byte, error) {
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return nil, err
	}
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(buffer[:0], request, 0)); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(conn, buffer[:8]); err != nil { // length and correlation id
		return nil, err
	}
	body := buffer[:binary.BigEndian.Uint32(buffer)-4]
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil, err
	}
	response := kmsg.FetchResponse{Version: request.Version}
	if err := response.ReadFrom(body); err != nil {
		return nil, err
	}
	p := response.Topics[0].Partitions[0]
	return p.RecordBatches, kerr.ErrorForCode(p.ErrorCode)
}
