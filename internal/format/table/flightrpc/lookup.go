package flightrpc

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

const maxIdleLookups = 64

// lookupStream answers each batch of keys with one batch of rows. Reusing it saves a call and two schemas per lookup.
type lookupStream struct {
	exchange
	command string
	keys    *arrow.Schema
	rows    *arrow.Schema
}

// LookupLimit is the metadata of keys that one node forwards to another, for whose rows it has reserved MaxBytes.
type LookupLimit struct {
	MaxBytes int `json:"max_bytes"`
}

// Lookup returns the rows of keys, which have plain types. If maxBytes is positive, the server refuses a larger result.
func (c *Conn) Lookup(ctx context.Context, command Lookup, keys arrow.RecordBatch, maxBytes int) (arrow.RecordBatch, error) {
	m, err := arrowbatch.NewMessage(keys, arrowbatch.None)
	if err != nil {
		return nil, err
	}
	request := &Frame{Header: m.Metadata(), Body: [][]byte{bytes.Join(m.Body(), nil)}}
	if maxBytes > 0 {
		request.Metadata = JSON(LookupLimit{maxBytes})
	}
	text := string(JSON(command))
	life := context.Background()
	if AsksForStaleReads(ctx) { // a stream keeps its headers, so others must not reuse it
		text += StaleReadsHeader
		life = WithStaleReads(life)
	}
	if s := c.idleLookup(text, keys.Schema()); s != nil {
		if rows, err := c.lookup(ctx, s, request); err == nil || TooLarge(err) {
			return rows, err
		} // The stream may have outlived its table, schema or server.
	}
	s := &lookupStream{command: text, keys: keys.Schema()}
	s.ctx, s.cancel = context.WithCancelCause(life)
	stop := context.AfterFunc(ctx, s.Close)
	if s.stream, err = c.flight.DoExchange(c.withIndex(s.ctx)); err == nil {
		s.start(command, s.keys)
	}
	stop()
	if err != nil {
		s.Close()
		return nil, cmp.Or(ctx.Err(), err)
	}
	return c.lookup(ctx, s, request)
}

func (c *Conn) idleLookup(command string, keys *arrow.Schema) *lookupStream {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, s := range slices.Backward(c.lookups) {
		if s.command == command && s.keys.Equal(keys) {
			c.lookups = slices.Delete(c.lookups, i, i+1)
			return s
		}
	}
	return nil
}

func (c *Conn) lookup(ctx context.Context, s *lookupStream, request *Frame) (arrow.RecordBatch, error) {
	stop := context.AfterFunc(ctx, s.Close)
	s.Send(request)
	rows, err := s.reply(ctx)
	if !stop() || err != nil {
		s.Close()
		return nil, cmp.Or(ctx.Err(), err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookups = append(c.lookups, s)
	if len(c.lookups) > maxIdleLookups {
		c.lookups[0].Close()
		c.lookups = slices.Delete(c.lookups, 0, 1)
	}
	return rows, nil
}

func (s *lookupStream) reply(ctx context.Context) (arrow.RecordBatch, error) {
	var data flight.FlightData
	err := s.receive(&data)
	if err == nil && s.rows == nil {
		if s.rows, err = PlainSchema(&data); err == nil {
			err = s.receive(&data)
		}
	}
	if err != nil {
		return nil, err
	}
	ReportFrom(ctx, data.AppMetadata)
	return Rows(&data, s.rows)
}

// PlainSchema decodes the first message of a stream from a Tidemark server. Extension columns get their storage type.
func PlainSchema(data *flight.FlightData) (*arrow.Schema, error) {
	announced, err := arrowbatch.NewStreamDecoder(data.DataHeader)
	if err != nil {
		return nil, err
	}
	return arrowcast.PlainSchema(announced.Schema()), nil
}

// Rows decodes a batch from a Tidemark server, which validated the values when they were written.
func Rows(data *flight.FlightData, schema *arrow.Schema) (arrow.RecordBatch, error) {
	m, err := arrowbatch.ParseMessageOrPlanes(data.DataHeader, data.DataBody)
	if err != nil {
		return nil, err
	}
	return m.DecodeTrusted(schema)
}
