package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/proc"
	"github.com/tidemark-io/tidemark/interop/server"
)

// cpuReads is how often the records are read, since one read takes little CPU time.
const cpuReads = 4

func (b *bench) cpuRows() (rows []row) {
	for _, c := range []struct {
		title  string
		codec  kgo.CompressionCodec
		values func() [][]byte
	}{
		{"JSON, lz4", kgo.Lz4Compression(), jsonValues},
		{"JSON, zstd", kgo.ZstdCompression(), jsonValues},
		{"random bytes, no codec", kgo.NoCompression(), randomValues},
	} {
		rows = append(rows, row{"CPU: " + c.title, func(ctx context.Context) (string, error) {
			disk, err := b.measureCPU(ctx, "disk", c.codec, c.values())
			if err != nil {
				return "", err
			}
			object, err := b.measureCPU(ctx, "object", c.codec, c.values())
			return fmt.Sprintf("%.2f | %.2f | %.3f | %.3f", disk.write, object.write, disk.read, object.read), err
		}})
	}
	return rows
}

// cpuCost is seconds of the server's CPU time for a GiB of values.
type cpuCost struct{ write, read float64 }

func (b *bench) measureCPU(ctx context.Context, storage string, codec kgo.CompressionCodec, values [][]byte) (cost cpuCost, _ error) {
	s := startStore()
	defer s.Close()
	node, err := b.startNode(ctx, s)
	if err != nil {
		return cost, err
	}
	defer func() { _ = node.Kill() }()
	client, err := kgo.NewClient(kgo.SeedBrokers(node.Addr()), kgo.DefaultProduceTopic(name), kgo.ProducerBatchCompression(codec),
		kgo.MaxBufferedRecords(bufferedRecords))
	if err != nil {
		return cost, err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, -1, map[string]*string{"tidemark.storage": &storage}, name); err != nil {
		return cost, err
	}
	count := *scanBytes / recordBytes
	gib := float64(*scanBytes) / (1 << 30)
	took, err := cpuDuring(node, func() error {
		first := kgo.AbortingFirstErrPromise(client)
		for i := range count {
			client.Produce(ctx, &kgo.Record{Value: values[i%len(values)]}, first.Promise())
		}
		return first.Err()
	})
	if err != nil {
		return cost, err
	}
	cost.write = took.Seconds() / gib
	for range cpuReads {
		seen := 0
		took, err := cpuDuring(node, func() error {
			return readTopic(ctx, node, func(time.Time) bool {
				seen++
				return seen < count
			})
		})
		if err != nil {
			return cost, err
		}
		cost.read += took.Seconds() / gib / cpuReads
	}
	return cost, nil
}

func cpuDuring(node *server.Server, work func() error) (time.Duration, error) {
	before, err := proc.CPU(node.PID())
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := proc.CPU(node.PID())
	return after - before, err
}

// jsonValues returns events of recordBytes each, which compress to about a fifth.
func jsonValues() [][]byte {
	values := make([][]byte, 4096)
	for i := range values {
		value := []byte("[")
		for len(value) < recordBytes-100 {
			value = fmt.Appendf(value, `{"session":"%016x","page":"/products/%d","status":200,"agent":"browser"},`, rand.Uint64(), rand.IntN(1000))
		}
		values[i] = fmt.Appendf(value, "%*s", recordBytes-len(value), "null]")
	}
	return values
}
