package kclient

import (
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli"
)

// MaxBatchBytes is the default size limit of a producer's batches: kgo's default, which fits into the default of
// max.message.bytes.
const MaxBatchBytes = 1_000_012

// AddProducerFlags adds the flags that all producers have.
func AddProducerFlags(c *cobra.Command, acks, compression *string) {
	cli.AddWordFlag(c, acks, "acks", "", "who acknowledges a record: all replicas, the leader, or nobody", "all", "1", "0")
	cli.AddWordFlag(c, compression, "compression", "z", "the codec of batches", "none", "gzip", "snappy", "lz4", "zstd")
}

// ProducerOptions converts the flags to client options.
func ProducerOptions(c *cobra.Command, topic, acks, compression string, maxBytes int32) ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(topic),
		kgo.AllowAutoTopicCreation(),
		kgo.ProducerBatchMaxBytes(maxBytes),
		kgo.UnknownTopicRetries(3),
	}
	codecs := map[string]kgo.CompressionCodec{
		"none":   kgo.NoCompression(),
		"gzip":   kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(),
		"lz4":    kgo.Lz4Compression(),
		"zstd":   kgo.ZstdCompression(),
	}
	codec, ok := codecs[compression]
	if !ok {
		return nil, cli.Usagef(c, "--compression is none, gzip, snappy, lz4 or zstd, not %q", compression)
	}
	opts = append(opts, kgo.ProducerBatchCompression(codec))
	switch acks {
	case "all", "-1":
	case "1":
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "0":
		opts = append(opts, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	default:
		return nil, cli.Usagef(c, "--acks is all, 1 or 0, not %q", acks)
	}
	return opts, nil
}
