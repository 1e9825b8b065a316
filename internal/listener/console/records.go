package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/kgorefusal"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/listener/console/browse"
)

// searchRecords streams JSON lines, so that the caller sees progress and can cancel by closing the connection.
func (r *request) searchRecords() (any, error) {
	var query browse.Query
	if err := r.decode(&query); err != nil {
		return nil, err
	}
	topic, err := r.topic(r.name)
	if err != nil {
		return nil, err
	}
	if err := query.Check(topic); err != nil {
		return nil, invalid("%v", err)
	}
	query.Schemas = r.node.Schemas
	query.IsScheduled = r.setting("delivery.mode") == string(topicconfig.DeliveryScheduled)
	r.w.Header().Set("Content-Type", "application/x-ndjson")
	r.w.Header().Set("X-Accel-Buffering", "no") // for nginx
	encoder := json.NewEncoder(r.w)
	err = browse.Search(r.ctx, r.kafka, topic, query, func(e browse.Event) error {
		if err := encoder.Encode(e); err != nil || e.Record != nil {
			return err
		}
		return http.NewResponseController(r.w).Flush()
	})
	if err != nil {
		_ = encoder.Encode(object{"error": err.Error()}) // the caller may be gone
	}
	return nil, nil
}

// detailBytes of a key or value are shown; the rest is downloaded.
const detailBytes = 256 << 10

func (r *request) getRecord() (answer any, _ error) {
	partition, partitionErr := r.number("partition", 0, math.MaxInt32)
	offset, offsetErr := r.number("offset", 0, math.MaxInt64-1)
	topic, err := r.topic(r.name)
	if err := cmp.Or(partitionErr, offsetErr, err); err != nil {
		return nil, err
	}
	part := r.query.Get("download")
	if part != "" && part != "key" && part != "value" {
		return nil, invalid("download is key or value, not %q", part)
	}
	found, err := browse.One(r.ctx, r.kafka, topic, int32(partition), offset, func(record *batch.Record, outcome browse.Outcome) {
		if part == "" {
			answer = browse.Show(int32(partition), browse.NewDecoder(r.node.Schemas).Decode(r.ctx, record), outcome, detailBytes)
			return
		}
		r.attachment(fmt.Sprintf("%s-%d-%d.%s", r.name, partition, offset, part))
		_, _ = r.w.Write(map[string][]byte{"key": record.Key, "value": record.Value}[part]) // as above
	})
	if found {
		return answer, nil
	}
	return nil, cmp.Or(err, refusal(http.StatusNotFound, "partition %d has no record at offset %d", partition, offset))
}

func bytesOf(text *string) []byte {
	if text == nil {
		return nil
	}
	return []byte(*text)
}

func (r *request) produce() (any, error) {
	var body struct {
		Partition *int32  `json:"partition"`
		Key       *string `json:"key"`
		Value     *string `json:"value"`
		Tombstone bool    `json:"tombstone"`
		Headers   []struct {
			Key   string  `json:"key"`
			Value *string `json:"value"`
		} `json:"headers"`
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Tombstone != (body.Value == nil) {
		return nil, invalid("a record has either a value or is a tombstone")
	}
	topic, err := r.topic(r.name)
	if err != nil {
		return nil, err
	}
	record := &kgo.Record{Topic: r.name, Key: bytesOf(body.Key), Value: bytesOf(body.Value)}
	for _, h := range body.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: h.Key, Value: bytesOf(h.Value)})
	}
	var refusals kgorefusal.Refusals
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		conn, err := r.node.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return refusals.Watch(conn), nil
	}
	// One attempt without a producer id: a click neither duplicates a record nor leaves producer state behind.
	options := []kgo.Opt{
		kgo.DisableIdempotentWrite(), kgo.RecordRetries(0), kgo.RecordDeliveryTimeout(15 * time.Second), kgo.ProducerBatchMaxBytes(2 * maxBodyBytes),
		kgo.Dialer(dial),
	}
	if body.Partition != nil {
		if _, ok := topic.Partitions[*body.Partition]; !ok {
			return nil, invalid("%s has no partition %d", r.name, *body.Partition)
		}
		record.Partition, options = *body.Partition, append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	producer, err := r.node.kafkaClient(options...)
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	err = producer.ProduceSync(r.ctx, record).FirstErr()
	if errors.Is(err, kerr.InvalidRecord) && record.Key == nil && strings.Contains(r.setting("cleanup.policy"), "compact") {
		return nil, invalid("%s is compacted, so a record needs a key", r.name)
	}
	if refused, _ := refusals.First(record.Partition); refused.Message != "" {
		return nil, invalid("the record was not stored: %s", refused.Message)
	}
	if err != nil {
		return nil, err
	}
	r.audit("produce", fmt.Sprintf("partition %d offset %d", record.Partition, record.Offset))
	return object{"partition": record.Partition, "offset": record.Offset}, nil
}
