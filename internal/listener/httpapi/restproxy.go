package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/listener/httpapi/produce"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

const (
	proxyPath       = "/topics/"
	proxyType       = "application/vnd.kafka.v2+json"
	proxyJSONType   = "application/vnd.kafka.json.v2+json"
	proxyBinaryType = "application/vnd.kafka.binary.v2+json"

	// The error codes of a record.
	proxyFinalError     = 1
	proxyRetriableError = 2

	// proxyNoPartition is the error code of a request for a partition that does not exist.
	proxyNoPartition = 40402

	concurrentPartitions = 16
	// proxyRecordMemory is for a record's position and its answer.
	proxyRecordMemory = 256
)

// proxyIsBinary has the content types of requests. One that names no format means binary, and version 1 has the same requests.
var proxyIsBinary = map[string]bool{
	proxyJSONType: false, "application/vnd.kafka.json.v1+json": false,
	proxyBinaryType: true, "application/vnd.kafka.binary.v1+json": true,
	proxyType: true, "application/vnd.kafka.v1+json": true, "application/vnd.kafka+json": true, jsonType: true, "application/octet-stream": true,
}

// proxyCode returns the error code of a refused request.
func proxyCode(status int) int {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound:
		return status*100 + 1
	}
	return status
}

// proxyOffset is what became of a record. Either its first two fields are set, or its last two.
type proxyOffset struct {
	Partition *int32  `json:"partition"`
	Offset    *int64  `json:"offset"`
	ErrorCode *int    `json:"error_code"`
	Error     *string `json:"error"`
}

// proxyRecords is the records of a request, each with its partition or produce.AnyPartition.
type proxyRecords struct {
	records    []produce.Record
	partitions []int32
}

// postRecords answers a produce request of the REST Proxy, version 2.
func (r *request) postRecords() error {
	name := r.http.PathValue("topic")
	body, err := r.readEvents(name)
	if err != nil {
		return err
	}
	sent, err := r.decodeRecords(body)
	if err != nil {
		return err
	}
	if err := sent.setPartition(r.http.PathValue("partition")); err != nil {
		return err
	}
	topic, err := r.openTopic(name, nil)
	if err != nil {
		return err
	}
	id := r.identify(body)
	positions, err := sent.byPartition(topic, id)
	if err != nil {
		return err
	}
	offsets, err := r.storeRecords(topic, sent.records, positions, id)
	// The protocol reports failures with status 200, but some senders look at nothing else.
	if !slices.ContainsFunc(offsets, func(o proxyOffset) bool { return o.Offset != nil }) {
		return err
	}
	return r.reply(http.StatusOK, proxyType, encode(map[string]any{"offsets": offsets, "key_schema_id": nil, "value_schema_id": nil}))
}

func (r *request) decodeRecords(body []byte) (sent proxyRecords, _ error) {
	isBinary, isKnown := proxyIsBinary[mediaType(r.http)]
	if !isKnown {
		return sent, refusal(http.StatusUnsupportedMediaType, "Content-Type is %s or %s", proxyJSONType, proxyBinaryType)
	}
	if err := r.memory.add(r.ctx, len(body)); err != nil {
		return sent, err
	}
	var document struct {
		Records json.RawMessage `json:"records"`
	}
	if err := json.Unmarshal(body, &document); err != nil {
		return sent, invalid("the body is not a JSON object: %v", err)
	}
	list := document.Records
	if bytes.HasPrefix(list, []byte("[")) {
		err := eachValue(list[1:len(list)-1], func(text []byte) error { return r.decodeRecord(&sent, text, isBinary) })
		if err != nil {
			return sent, err
		}
	}
	if len(sent.records) == 0 {
		return sent, refusal(http.StatusUnprocessableEntity, "records is an array of one or more records")
	}
	return sent, nil
}

func (r *request) decodeRecord(sent *proxyRecords, text []byte, isBinary bool) error {
	var fields struct {
		Key       json.RawMessage `json:"key"`
		Value     json.RawMessage `json:"value"`
		Partition *int32          `json:"partition"`
	}
	err := json.Unmarshal(text, &fields)
	key, keyErr := proxyBytes(fields.Key, isBinary)
	value, valueErr := proxyBytes(fields.Value, isBinary)
	switch err := cmp.Or(err, keyErr, valueErr); {
	case err != nil:
		return refusal(http.StatusUnprocessableEntity, "record %d is not valid: %v", len(sent.records)+1, err)
	case fields.Key == nil && fields.Value == nil:
		return refusal(http.StatusUnprocessableEntity, "record %d has neither a key nor a value", len(sent.records)+1)
	case fields.Partition != nil && *fields.Partition < 0:
		return refusal(http.StatusUnprocessableEntity, "record %d has a negative partition", len(sent.records)+1)
	}
	if err := r.memory.add(r.ctx, proxyRecordMemory); err != nil {
		return err
	}
	sent.partitions = append(sent.partitions, *cmp.Or(fields.Partition, new(int32(produce.AnyPartition))))
	err = r.addRecord(produce.Record{Key: key, Value: value})
	sent.records = *r.records
	return err
}

// proxyBytes returns JSON without its spaces, so that equal keys are equal bytes, or the content of a base64 string. Null is nil.
func proxyBytes(text json.RawMessage, isBinary bool) (decoded []byte, err error) {
	if text == nil || string(text) == "null" {
		return nil, nil
	}
	if isBinary {
		if text[0] != '"' || json.Unmarshal(text, &decoded) != nil {
			return nil, errors.New("this Content-Type takes keys and values in base64; for JSON, use " + proxyJSONType)
		}
		return decoded, nil
	}
	var compact bytes.Buffer
	err = json.Compact(&compact, text)
	return compact.Bytes(), err
}

// setPartition takes the partition in the path, if there is one. As in the REST Proxy, a record's own partition comes first.
func (sent *proxyRecords) setPartition(text string) error {
	if text == "" {
		return nil
	}
	partition, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return noPartition("%.100q is not the number of a partition", text)
	}
	for at, own := range sent.partitions {
		if own == produce.AnyPartition {
			sent.partitions[at] = int32(partition)
		}
	}
	return nil
}

func noPartition(format string, args ...any) error {
	return &httpError{status: http.StatusNotFound, text: fmt.Sprintf(format, args...), proxyCode: proxyNoPartition}
}

// byPartition returns the positions of each partition's records. Keys are hashed as by Kafka's own producer. The records without a
// key stay together, and a request with an id always sends them to the same partition.
func (sent *proxyRecords) byPartition(topic *backend.Topic, id []byte) (map[int32][]int, error) {
	count := len(topic.Partitions)
	partitioner := kgo.StickyKeyPartitioner(nil).ForTopic(topic.Name)
	keyless := rand.N(count)
	if id != nil {
		keyless = partitioner.Partition(&kgo.Record{Key: id}, count)
	}
	positions := map[int32][]int{}
	for at, partition := range sent.partitions {
		switch key := sent.records[at].Key; {
		case int(partition) >= count:
			return nil, noPartition("topic %q has no partition %d", topic.Name, partition)
		case partition != produce.AnyPartition:
		case key != nil:
			partition = int32(partitioner.Partition(&kgo.Record{Key: key}, count))
		default:
			partition = int32(keyless)
		}
		positions[partition] = append(positions[partition], at)
	}
	return positions, nil
}

// storeRecords returns what became of each record, and the error of one partition.
func (r *request) storeRecords(topic *backend.Topic, records []produce.Record, positions map[int32][]int, id []byte) ([]proxyOffset, error) {
	offsets := make([]proxyOffset, len(records))
	var partitions errgroup.Group
	partitions.SetLimit(concurrentPartitions)
	for _, partition := range slices.Sorted(maps.Keys(positions)) {
		partitions.Go(func() error {
			pending := positions[partition]
			own := make([]produce.Record, len(pending))
			for i, at := range pending {
				own[i] = records[at]
			}
			spans, err := r.store(topic, partition, own, id)
			for _, span := range spans {
				for offset := span.First; offset < span.End; offset++ {
					offsets[pending[0]] = proxyOffset{Partition: &partition, Offset: new(offset)}
					pending = pending[1:]
				}
			}
			if err != nil {
				failure := proxyFailure(err)
				for _, at := range pending {
					offsets[at] = failure
				}
			}
			return err
		})
	}
	err := partitions.Wait()
	return offsets, err
}

func proxyFailure(err error) proxyOffset {
	code := proxyFinalError
	if status := statusOf(err); status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests {
		code = proxyRetriableError
	}
	return proxyOffset{ErrorCode: &code, Error: new(fmt.Sprintf("%.150s", err))}
}
