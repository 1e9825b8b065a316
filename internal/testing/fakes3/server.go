// Package fakes3 is one S3 bucket in memory, for tests and benchmarks. It can fail as a store or its gateway does, be slow, have
// another time, list as a directory bucket does, remember deletes, apply a policy, and answer to Amazon's host names. It checks no signatures.
package fakes3

import (
	"cmp"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// Options say how a store departs from a general purpose bucket of AWS.
type Options struct {
	// Bucket is the bucket's name. The default is "b".
	Bucket string
	// Directory lists as a directory bucket does: in no order, without start-after, and only by prefixes that end in a slash.
	Directory bool
	// NoChecksums answers 501 to every checksum header and trailer.
	NoChecksums bool
	// NoBatchDelete answers 501 to the request that deletes many keys.
	NoBatchDelete bool
	// RefusedKey returns the name by which the answer to that request calls a key that was refused. Nil is the key itself.
	RefusedKey func(key string) string
	// ScanLimit, unless 0, keeps a marker for each deleted key. An answer to a listing scans at most so many objects and markers.
	ScanLimit int
	// Policy has all that callers may do. Nil allows everything.
	Policy *Policy
}

// Refusal decides on a request before it takes effect. Status 0 lets it pass. An empty code answers in plain text and without S3's
// headers, as a gateway does. It may block, and may call the server's methods. A batch delete is also passed as a DELETE of each key.
type Refusal func(*http.Request) (status int, code string)

// Failing answers requests with the given methods, or all if there are none, with an error of S3.
func Failing(status int, code string, methods ...string) Refusal {
	return func(r *http.Request) (int, string) {
		if len(methods) > 0 && !slices.Contains(methods, r.Method) {
			return 0, ""
		}
		return status, code
	}
}

// Gateway answers requests with the given methods, or all if there are none, as a gateway does whose store is away.
func Gateway(status int, methods ...string) Refusal { return Failing(status, "", methods...) }

// Server is one endpoint of a bucket, with faults of its own. It is safe for concurrent use.
type Server struct {
	*bucket
	endpoint string // set by Start

	mu        sync.Mutex // is never held together with the bucket's
	refusal   Refusal
	delay     time.Duration
	recording bool
	requests  []string
}

// New returns a handler for an empty bucket.
func New(o Options) *Server {
	o.Bucket = cmp.Or(o.Bucket, "b")
	return &Server{bucket: &bucket{options: o, objects: map[string]object{}, markers: map[string]bool{}, uploads: map[string]*upload{}}}
}

// Another returns a further endpoint of the same bucket, so that one node can have faults that others do not have.
func (s *Server) Another() *Server { return &Server{bucket: s.bucket} }

// Start serves plain HTTP on a loopback port until the test ends, and returns s. In a simulation the port is in memory.
func (s *Server) Start(t testing.TB) *Server {
	t.Helper()
	listener, err := network.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.endpoint = "http://" + listener.Addr().String()
	return s.serveUntilEnd(t, listener)
}

func (s *Server) serveUntilEnd(t testing.TB, listener net.Listener) *Server {
	server := &http.Server{Handler: s, ErrorLog: log.New(io.Discard, "", 0), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return s
}

// Endpoint returns the HTTP URL of a started server.
func (s *Server) Endpoint() string { return s.endpoint }

// StoreURL returns a value for --store. It is anonymous, so that no library looks for credentials.
func (s *Server) StoreURL() string {
	return "s3://" + s.options.Bucket + "?anonymous=true&region=us-east-1&endpoint=" + s.endpoint
}

// Refuse replaces what this endpoint refuses. Nil lets everything pass.
func (s *Server) Refuse(refusal Refusal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusal = refusal
}

// SetDelay makes each request to this endpoint wait before it takes effect. It does so even if its client has left meanwhile.
func (s *Server) SetDelay(delay time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay = delay
}

// TakeRequests returns the requests since the last call, such as "PUT key partNumber". The first call begins to record them.
func (s *Server) TakeRequests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	requests := s.requests
	s.requests = nil
	s.recording = true
	return requests
}

// request is a request whose body has arrived.
type request struct {
	*http.Request
	key     string
	body    []byte
	refusal Refusal
}

// ServeHTTP answers a request of S3 that has the bucket in its path, or in one of Amazon's host names.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := readBody(r)
	if err != nil {
		return // the client has left
	}
	name, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if bucket, _, isInHost := strings.Cut(r.Host, ".s3"); isInHost && isAmazon(r.Host) {
		name, key = bucket, strings.TrimPrefix(r.URL.Path, "/")
	}
	refusal, delay := s.admit(r, key)
	time.Sleep(delay)
	w.Header().Set("Date", s.Now().Format(http.TimeFormat))
	status, code := refusal(r)
	if status != 0 {
		WriteError(w, status, code)
		return
	}
	w.Header().Set(requestIDHeader, "1")
	switch {
	case s.options.NoChecksums && hasChecksum(r.Header):
		WriteError(w, http.StatusNotImplemented, "NotImplemented")
	case name != s.options.Bucket:
		WriteError(w, http.StatusNotFound, "NoSuchBucket")
	case !s.allows(actionOf(r, key)):
		WriteError(w, http.StatusForbidden, "AccessDenied")
	default:
		s.serve(w, request{Request: r, key: key, body: body, refusal: refusal})
	}
}

// admit records a request, and returns the faults that apply to it.
func (s *Server) admit(r *http.Request, key string) (Refusal, time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.recording {
		line := r.Method + " " + key
		for _, name := range []string{"list-type", "uploads", "partNumber", "delete", "session"} {
			if r.URL.Query().Has(name) {
				line += " " + name
			}
		}
		s.requests = append(s.requests, line)
	}
	if s.refusal == nil {
		return Failing(0, ""), s.delay
	}
	return s.refusal, s.delay
}

func readBody(r *http.Request) ([]byte, error) {
	if strings.Contains(r.Header.Get("Content-Encoding"), "aws-chunked") { // over TLS, the checksum follows the bytes
		body, err := io.ReadAll(httputil.NewChunkedReader(r.Body))
		_, _ = io.Copy(io.Discard, r.Body)
		return body, err
	}
	if r.ContentLength < 0 {
		return io.ReadAll(r.Body)
	}
	body := make([]byte, r.ContentLength)
	_, err := io.ReadFull(r.Body, body)
	return body, err
}

func hasChecksum(header http.Header) bool {
	for name := range header {
		if strings.HasPrefix(name, "X-Amz-Checksum-") || strings.HasPrefix(name, "X-Amz-Sdk-Checksum") || name == "X-Amz-Trailer" {
			return true
		}
	}
	return false
}

const requestIDHeader = "X-Amz-Request-Id"

// WriteError answers with an error of S3, or with a gateway's plain text if code is empty.
func WriteError(w http.ResponseWriter, status int, code string) {
	if code == "" {
		http.Error(w, fmt.Sprint(status, " ", http.StatusText(status)), status)
		return
	}
	w.Header().Set(requestIDHeader, "1")
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>as the test wants it</Message></Error>", code)
}
