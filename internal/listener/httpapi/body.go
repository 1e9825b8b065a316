package httpapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/tidemark-io/tidemark/internal/base/budget"
)

const (
	// maxBodyBytes bounds a body before and after decompression.
	maxBodyBytes = 32 << 20
	// maxRequestMemory bounds a body together with what is made of it.
	maxRequestMemory = 5 * maxBodyBytes
	// memoryWait is short, because a request that waits may hold what others wait for.
	memoryWait = time.Second

	firstBufferBytes = 64 << 10
	gzipBytes        = 64 << 10
	// zstdWindowBytes is the largest that RFC 9659 allows in HTTP.
	zstdWindowBytes = 8 << 20

	// A body may take bodyTimeout, and a second more for each minBytesPerSecond.
	bodyTimeout       = 10 * time.Second
	minBytesPerSecond = 128 << 10
)

var errBusy = refusal(http.StatusServiceUnavailable, "the server has no memory left for requests at the moment")

// reservation is the memory of one request. It grows as bytes arrive, so that announcing a large body holds nothing.
type reservation struct {
	budget     *budget.Budget
	used, held int64
}

// add accounts for bytes that are about to be allocated.
func (m *reservation) add(ctx context.Context, bytes int) error {
	m.used += int64(bytes)
	if m.used > maxRequestMemory {
		return refusal(http.StatusRequestEntityTooLarge, "the request has too many events; send smaller batches")
	}
	if m.budget.Share(m.used) <= m.held {
		return nil
	}
	more := m.budget.Share(m.used+m.used/8+1024) - m.held
	ctx, cancel := context.WithTimeout(ctx, memoryWait)
	defer cancel()
	if m.budget.Acquire(ctx, more) != nil {
		return errBusy
	}
	m.held += more
	return nil
}

func (m *reservation) release() {
	if m.held > 0 {
		m.budget.Release(m.held)
	}
}

// pacedReader moves the deadline of a body as its bytes arrive.
type pacedReader struct {
	body     io.Reader
	w        http.ResponseWriter
	deadline time.Time
	unpaid   int
}

func (p *pacedReader) Read(b []byte) (int, error) {
	n, err := p.body.Read(b)
	p.unpaid += n
	// At the end the server begins to watch for the caller's leaving, with a read that must have no deadline.
	if p.unpaid >= minBytesPerSecond && err == nil {
		p.deadline = p.deadline.Add(time.Duration(p.unpaid/minBytesPerSecond) * time.Second)
		p.unpaid %= minBytesPerSecond
		_ = http.NewResponseController(p.w).SetReadDeadline(p.deadline) // a recorder has none
	}
	return n, err
}

func tooLarge(limit int) error {
	return refusal(http.StatusRequestEntityTooLarge, "the body has more than %d bytes, compressed or not", limit)
}

var gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}

// readBody returns the body without its content encoding. It is valid until the request ends.
func (r *request) readBody(limit int) ([]byte, error) {
	if r.http.ContentLength > int64(limit) {
		return nil, tooLarge(limit)
	}
	raw := &pacedReader{body: http.MaxBytesReader(r.w, r.http.Body, int64(limit)), w: r.w, deadline: time.Now().Add(bodyTimeout)}
	var body []byte
	var err error
	switch encoding := strings.ToLower(r.http.Header.Get("Content-Encoding")); {
	case encoding == "" || encoding == "identity" || r.http.ContentLength == 0:
		body, err = r.readAll(raw, r.http.ContentLength, limit)
	case encoding == "gzip":
		body, err = r.readGzip(raw, limit)
	case encoding == "zstd":
		body, err = r.readZstd(raw, limit)
	default:
		return nil, refusal(http.StatusUnsupportedMediaType, "Content-Encoding is gzip or zstd, not %.100q", encoding)
	}
	_, isOwn := errors.AsType[*httpError](err)
	_, isTooLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case err == nil || isOwn:
		return body, err
	case isTooLarge:
		return nil, tooLarge(limit)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, refusal(http.StatusRequestTimeout, "the body arrives too slowly")
	}
	return nil, invalid("the body cannot be read: %v", err)
}

func (r *request) readGzip(raw io.Reader, limit int) ([]byte, error) {
	if err := r.memory.add(r.ctx, gzipBytes); err != nil {
		return nil, err
	}
	decoder := gzipReaders.Get().(*gzip.Reader)
	defer gzipReaders.Put(decoder)
	if err := decoder.Reset(raw); err != nil {
		return nil, err
	}
	return r.readAll(decoder, -1, limit)
}

func (r *request) readZstd(raw io.Reader, limit int) ([]byte, error) {
	if err := r.memory.add(r.ctx, zstdWindowBytes); err != nil {
		return nil, err
	}
	decoder, err := zstd.NewReader(raw, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(zstdWindowBytes))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return r.readAll(decoder, -1, limit)
}

// readAll takes the announced length, or -1.
func (r *request) readAll(from io.Reader, length int64, limit int) ([]byte, error) {
	most := limit + 1 // the last byte stays free, to find the end
	if length >= 0 {
		most = int(length) + 1
	}
	filled := 0
	for {
		if filled == len(r.body) {
			size := min(max(4*filled, firstBufferBytes), most)
			if err := r.memory.add(r.ctx, size-filled); err != nil {
				return nil, err
			}
			larger := r.o.Buffers.Get(size)
			copy(larger, r.body)
			r.o.Buffers.Put(r.body)
			r.body = larger
		}
		n, err := from.Read(r.body[filled:])
		filled += n
		switch {
		case filled >= most:
			return nil, tooLarge(limit)
		case err == io.EOF:
			return r.body[:filled:filled], nil
		case err != nil:
			return nil, err
		}
	}
}
