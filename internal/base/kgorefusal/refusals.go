// Package kgorefusal tells why a server has refused the records of a franz-go client.
package kgorefusal

import (
	"encoding/binary"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Refusal is why a server answered a batch with INVALID_RECORD.
type Refusal struct {
	// Record is the position in the batch of the first invalid record, or -1 if the server named none.
	Record  int32
	Message string
}

// Refusals keeps the first refusal of each partition, for a client that produces to one topic. franz-go passes on only the error
// code, so they are read from its connections. It is safe for concurrent use, and the zero value is ready for use.
type Refusals struct {
	mu    sync.Mutex
	first map[int32]Refusal
}

// Watch wraps a connection that the client has dialed, above any TLS.
func (r *Refusals) Watch(conn net.Conn) net.Conn {
	return &watchedConn{Conn: conn, refusals: r, others: map[int32]bool{}}
}

// First returns the first refusal of a partition. It is known before the client reports the records' failure.
func (r *Refusals) First(partition int32) (Refusal, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	refusal, ok := r.first[partition]
	return refusal, ok
}

func (r *Refusals) note(p kmsg.ProduceResponseTopicPartition) {
	if p.ErrorCode != kerr.InvalidRecord.Code {
		return
	}
	refusal, message := Refusal{Record: -1}, p.ErrorMessage
	if len(p.ErrorRecords) > 0 && p.ErrorRecords[0].ErrorMessage != nil {
		refusal.Record, message = p.ErrorRecords[0].RelativeOffset, p.ErrorRecords[0].ErrorMessage
	}
	if message != nil {
		refusal.Message = *message
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.first == nil {
		r.first = map[int32]Refusal{}
	}
	if _, known := r.first[p.Partition]; !known {
		r.first[p.Partition] = refusal
	}
}

// watchedConn decodes the Produce responses that pass through it.
type watchedConn struct {
	net.Conn
	refusals *Refusals

	mu      sync.Mutex // taken before that of refusals
	version int16      // of Produce
	// others has the correlation ids of other requests. Those of Produce would pile up with acks=0.
	others  map[int32]bool
	partial []byte // of a response
}

// Write relies on the client writing each request whole.
func (c *watchedConn) Write(p []byte) (int, error) {
	header := kbin.Reader{Src: p}
	header.Int32() // the size
	key, version, correlation := header.Int16(), header.Int16(), header.Int32()
	c.mu.Lock()
	if kmsg.Key(key) == kmsg.Produce {
		c.version = version
	} else {
		c.others[correlation] = true
	}
	c.mu.Unlock()
	return c.Conn.Write(p)
}

func (c *watchedConn) Read(p []byte) (int, error) {
	const sizeBytes = 4
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.partial = append(c.partial, p[:n]...)
	for len(c.partial) >= sizeBytes {
		end := sizeBytes + int64(binary.BigEndian.Uint32(c.partial))
		if int64(len(c.partial)) < end {
			break
		}
		c.inspectLocked(c.partial[sizeBytes:end])
		c.partial = c.partial[end:]
	}
	return n, err
}

func (c *watchedConn) inspectLocked(frame []byte) {
	body := kbin.Reader{Src: frame}
	if correlation := body.Int32(); c.others[correlation] {
		delete(c.others, correlation)
		return
	}
	response := kmsg.ProduceResponse{Version: c.version}
	if response.IsFlexible() {
		kmsg.SkipTags(&body)
	}
	if response.ReadFrom(body.Src) != nil { // the client reports it
		return
	}
	for _, topic := range response.Topics {
		for _, partition := range topic.Partitions {
			c.refusals.note(partition)
		}
	}
}
