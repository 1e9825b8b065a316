package httpapi

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"sync"
	"unsafe"

	"github.com/tidemark-io/tidemark/internal/listener/httpapi/produce"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

const (
	maxKeyBytes      = 256
	maxPooledRecords = 16 << 10
)

var recordLists = sync.Pool{New: func() any { return new([]produce.Record) }}

// recordMemory is what a record takes in a slice that grows.
const recordMemory = 2 * int(unsafe.Sizeof(produce.Record{}))

// readEvents returns the body of a request that writes a topic, if the caller may do that without a signature.
func (r *request) readEvents(topic string) ([]byte, error) {
	if scope := r.session.TokenScope(); scope != nil && scope.Sender != "" {
		return nil, refusal(http.StatusForbidden, "the token of a webhook is only for /v0/webhooks")
	}
	if len(r.http.Header.Get("Idempotency-Key")) > maxKeyBytes {
		return nil, invalid("an Idempotency-Key has at most %d bytes", maxKeyBytes)
	}
	return r.readFor(topic)
}

func (r *request) readFor(topic string) ([]byte, error) {
	if err := r.session.Authorize(auth.Write, auth.Topic(topic)); err != nil {
		return nil, err
	}
	if err := r.checkQuota(quota.Produce); err != nil {
		return nil, err
	}
	r.records = recordLists.Get().(*[]produce.Record)
	return r.readBody(maxBodyBytes)
}

// addRecord appends to r.records. It accounts for the record, and for its copy in a batch.
func (r *request) addRecord(record produce.Record) error {
	if err := r.memory.add(r.ctx, recordMemory+record.Size()); err != nil {
		return err
	}
	*r.records = append(*r.records, record)
	return nil
}

func (r *request) releaseRecords() {
	if r.records == nil || cap(*r.records) > maxPooledRecords {
		return
	}
	clear(*r.records)
	*r.records = (*r.records)[:0]
	recordLists.Put(r.records)
}

// identify returns the produce.Request.ID of a request with an idempotency key, or nil. It covers the body, so that a key which is
// used again by mistake loses nothing.
func (r *request) identify(body []byte) []byte {
	key := r.http.Header.Get("Idempotency-Key")
	if key == "" {
		return nil
	}
	token := ""
	if scope := r.session.TokenScope(); scope != nil {
		token = scope.Token
	}
	hash := sha256.New()
	_, _ = fmt.Fprintf(hash, "%q %q %q %q ", r.session.UserName(), token, r.http.URL.Path, key) // a hash takes everything
	hash.Write(body)
	return hash.Sum(nil)
}

// store appends records to one partition, which may be produce.AnyPartition.
func (r *request) store(topic *backend.Topic, partition int32, records []produce.Record, id []byte) ([]produce.Span, error) {
	if err := r.session.Check(); err != nil { // the body may have taken long
		return nil, err
	}
	size := 0
	for i := range records {
		size += records[i].Size()
	}
	r.chargeQuota(quota.Produce, size)
	return r.o.Producer.Append(r.ctx, produce.Request{Topic: topic, Partition: partition, Records: records, ID: id})
}
