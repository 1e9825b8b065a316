package cloudstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"gocloud.dev/blob"

	"github.com/tidemark-io/tidemark/internal/base/secrets"
	"github.com/tidemark-io/tidemark/objstore"
)

// Store is a bucket at a provider: an [objstore.Store].
type Store struct {
	bucket  *blob.Bucket
	name    string
	part    int
	timeout timeout
	// checksums is true if S3's checksum headers are sent, which many stores that are not AWS refuse.
	checksums bool
	// s3 makes requests of S3 that the library does not make as they are needed; nil for other providers.
	s3 *s3Bucket
	// batch deletes many keys at once; nil where the provider has no request for that.
	batch *batchDeleter
	// replaces is called if multipart uploads may replace objects; it may be nil.
	replaces func()
	// hasFolders is set once a listing has shown a folder, as that of [objstore.Probe] does in a hierarchical namespace.
	hasFolders atomic.Bool
	// folders is nil unless the provider has requests of their own for them. hasLayout is set once it has said whether there are any.
	folders   Folders
	hasLayout atomic.Bool
	// prefix begins every key in the bucket.
	prefix string
	// takesStart is set once a listing that starts at a key has shown objects.
	takesStart atomic.Bool
	slowPages  slowPages
	// isDirectoryBucket says that listings have no order, and take only prefixes that end in a slash.
	isDirectoryBucket bool
	// sockets is nil for a caller's own bucket.
	sockets *connections

	mu struct {
		sync.RWMutex
		closed bool
	}
}

var _ objstore.Store = (*Store)(nil)

// FromBucket returns a store for a gocloud.dev bucket that the caller has opened, with a name for messages. The store owns the
// bucket from then on, unless it fails.
func FromBucket(bucket *blob.Bucket, name string, o Options) (*Store, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	return &Store{bucket: bucket, name: name, part: o.PartBytes, timeout: timeout(o.Timeout), replaces: o.Replaces}, nil
}

func checkPath(path string) error { return objstore.CheckKey(path) }

// String returns the URL without its query.
func (s *Store) String() string { return s.name }

func (s *Store) begin(ctx context.Context, op objstore.Op, key string) error {
	if err := objstore.CheckKey(key); err != nil {
		return &objstore.Error{Op: op, Store: s.name, Key: key, Class: objstore.ErrInvalid, Err: err}
	}
	return s.usable(ctx, op, key)
}

func (s *Store) usable(ctx context.Context, op objstore.Op, key string) error {
	if err := ctx.Err(); err != nil {
		return &objstore.Error{Op: op, Store: s.name, Key: key, Err: err}
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.mu.closed {
		return &objstore.Error{Op: op, Store: s.name, Key: key, Err: objstore.ErrClosed}
	}
	return nil
}

// fail wraps an error of the provider with the call, finds its class, and removes secrets from its text.
func (s *Store) fail(ctx context.Context, op objstore.Op, key string, err error) *objstore.Error {
	e := &objstore.Error{Op: op, Store: s.name, Key: key}
	_, code := answer(err)
	switch {
	case ctx.Err() != nil:
		if !errors.Is(err, ctx.Err()) {
			err = errors.Join(ctx.Err(), err)
		}
	case errors.Is(err, context.Canceled): // by a deadline of ours, which must not look like the end of the caller's context
		e.Class = objstore.ErrTransient
		err = errors.New("no answer in time")
	case s.s3 != nil && isExpired(code):
		e.Class = objstore.ErrTransient
		s.s3.refreshCredentials()
	default:
		e.Class = classOf(op, err)
		err = s.withAdvice(err)
	}
	e.Err = secrets.Remove(err)
	return e
}

// Put implements [objstore.Store].
func (s *Store) Put(ctx context.Context, key string, data []byte) error {
	return s.put(ctx, objstore.OpPut, key, data)
}

// PutIfAbsent implements [objstore.Store].
func (s *Store) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	return s.put(ctx, objstore.OpPutIfAbsent, key, data)
}

func (s *Store) put(ctx context.Context, op objstore.Op, key string, data []byte) error {
	if err := s.begin(ctx, op, key); err != nil {
		return err
	}
	var id writeID
	if op == objstore.OpPutIfAbsent {
		id = newWriteID()
	}
	if err := s.send(ctx, key, data, id); err != nil && !s.hasWritten(ctx, key, id, err) {
		return s.fail(ctx, op, key, err)
	}
	return nil
}

// send sends the object in one request: to S3 directly, because the library sends 16 MiB and more in parts, which not
// every store finishes under a condition; elsewhere as far as the provider allows. With an id, the key must be free.
func (s *Store) send(ctx context.Context, key string, data []byte, id writeID) error {
	if s.s3.takes(key) {
		return s.s3.put(ctx, key, data, id)
	}
	o := s.writerOptions(len(data) + 1) // Google's and Azure's libraries allocate this much, and send a full buffer as a part
	if s.bucket.As(new(*s3.Client)) {
		o.BufferSize = max(o.BufferSize, s.part)
	}
	o.IfNotExist = id != ""
	o.Metadata = id.metadata()
	call := s.timeout.attempt(ctx, len(data))
	defer call.end()
	return s.bucket.Upload(call, key, bytes.NewReader(data), o)
}

// contentType is that of all objects.
const contentType = "application/octet-stream"

func (s *Store) writerOptions(part int) *blob.WriterOptions {
	return &blob.WriterOptions{
		ContentType: contentType, DisableContentTypeDetection: true, BufferSize: part,
	}
}

// Get implements [objstore.Store].
func (s *Store) Get(ctx context.Context, key string) ([]byte, error) {
	if err := s.begin(ctx, objstore.OpGet, key); err != nil {
		return nil, err
	}
	call := s.timeout.attempt(ctx, 0)
	defer call.end()
	data, err := s.get(call, key)
	if err != nil {
		return nil, s.fail(ctx, objstore.OpGet, key, s.confirmed(ctx, objstore.OpGet, key, err))
	}
	return data, nil
}

func (s *Store) get(ctx *attempt, key string) ([]byte, error) {
	if s.s3.takes(key) {
		return s.s3.get(ctx, key)
	}
	r, err := s.bucket.NewReader(ctx, key, nil)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if others.DescribesFolder(r.As) {
		return nil, errFolder
	}
	ctx.receive(s.timeout, r.Size())
	data := make([]byte, r.Size())
	return data, readToEnd(r, data)
}

// readToEnd fills p and then reads to the end, where the checksum is compared.
func readToEnd(r io.Reader, p []byte) error {
	if _, err := io.ReadFull(r, p); err != nil {
		return err
	}
	n, err := r.Read(make([]byte, 1))
	switch {
	case n > 0:
		return errors.New("the store sent more bytes than it announced")
	case err == nil || err == io.EOF:
		return nil
	}
	return err
}

// ReadRange implements [objstore.Store].
func (s *Store) ReadRange(ctx context.Context, key string, p []byte, off int64) error {
	invalid := func(err error) error {
		return &objstore.Error{Op: objstore.OpReadRange, Store: s.name, Key: key, Class: objstore.ErrInvalid, Err: err}
	}
	if err := objstore.CheckRange(off, len(p), math.MaxInt64); err != nil {
		return invalid(err)
	}
	if err := s.begin(ctx, objstore.OpReadRange, key); err != nil {
		return err
	}
	call := s.timeout.attempt(ctx, len(p))
	defer call.end()
	err := s.readRange(call, key, p, off)
	switch {
	case errors.Is(err, objstore.ErrInvalid):
		return invalid(err)
	case err != nil:
		return s.fail(ctx, objstore.OpReadRange, key, s.confirmed(ctx, objstore.OpReadRange, key, err))
	}
	return nil
}

func (s *Store) readRange(ctx context.Context, key string, p []byte, off int64) error {
	if s.s3.takes(key) {
		return s.s3.readRange(ctx, key, p, off)
	}
	r, err := s.bucket.NewRangeReader(ctx, key, off, int64(len(p)), nil)
	if status, _ := answer(err); status == http.StatusRequestedRangeNotSatisfiable && s.isFolder(ctx, key) {
		return errFolder
	}
	if err != nil {
		return err
	}
	defer r.Close()
	if others.DescribesFolder(r.As) {
		return errFolder
	}
	if err := objstore.CheckRange(off, len(p), r.Size()); err != nil {
		return err
	}
	return readToEnd(r, p)
}

// Head implements [objstore.Store].
func (s *Store) Head(ctx context.Context, key string) (objstore.Info, error) {
	if err := s.begin(ctx, objstore.OpHead, key); err != nil {
		return objstore.Info{}, err
	}
	info, err := s.head(ctx, key)
	if err != nil {
		return objstore.Info{}, s.fail(ctx, objstore.OpHead, key, err)
	}
	return info, nil
}

// Close implements [objstore.Store].
func (s *Store) Close() error {
	s.mu.Lock()
	closed := s.mu.closed
	s.mu.closed = true
	s.mu.Unlock()
	if closed {
		return nil
	}
	if s.sockets != nil {
		s.sockets.close()
	}
	return s.bucket.Close()
}
