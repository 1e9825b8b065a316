// Package distantstore is an S3 bucket in memory that delays every request, for benchmarks.
package distantstore

import (
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
)

// List prices of S3 Standard in us-east-1, in dollars for one request. DELETE is free.
const putPrice, getPrice = 0.005 / 1000, 0.0004 / 1000

// Bucket is the name of the only bucket.
const Bucket = "bench"

// Store is safe for concurrent use. A real store on this machine would take the CPU from the server, and add a latency of its own.
type Store struct {
	*httptest.Server
	bucket     *fakes3.Server
	delay      time.Duration
	tail       *tail // may be nil
	trace      bool
	puts, gets atomic.Int64 // by price: POST and LIST count as PUT, HEAD as GET
}

// Start serves HTTPS, as S3 does: over plain HTTP the AWS SDK hashes every body, which doubles a server's CPU time. With trace it
// logs each request. The caller closes the store.
func Start(delay time.Duration, trace bool) *Store {
	s := &Store{bucket: fakes3.New(fakes3.Options{Bucket: Bucket}), delay: delay, trace: trace}
	s.bucket.SetDelay(delay)
	s.Server = httptest.NewUnstartedServer(s)
	s.Config.ErrorLog = log.New(io.Discard, "", 0) // of handshakes with killed nodes
	s.StartTLS()
	return s
}

// AdmitNodes gives the processes that start later static keys, and the certificate that all stores share.
func AdmitNodes(dir string) error {
	s := Start(0, false)
	defer s.Close()
	bundle := filepath.Join(dir, "store.pem")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	return errors.Join(os.WriteFile(bundle, certificate, 0o600), os.Setenv("AWS_CA_BUNDLE", bundle),
		os.Setenv("AWS_ACCESS_KEY_ID", Bucket), os.Setenv("AWS_SECRET_ACCESS_KEY", Bucket),
		os.Setenv("AWS_REGION", "us-east-1"), os.Setenv("AWS_EC2_METADATA_DISABLED", "true"))
}

// StoreURL is the value of a node's --store.
func (s *Store) StoreURL() string { return "s3://" + Bucket + "?endpoint=" + url.QueryEscape(s.URL) }

// Requests is how many requests a store has had.
type Requests struct{ Puts, Gets int64 }

// Since returns the requests after an earlier count.
func (s *Store) Since(before Requests) Requests {
	return Requests{s.puts.Load() - before.Puts, s.gets.Load() - before.Gets}
}

// DollarsPerGiB returns what the requests cost for each GiB of a load.
func (r Requests) DollarsPerGiB(bytes int64) float64 {
	return (float64(r.Puts)*putPrice + float64(r.Gets)*getPrice) / (float64(bytes) / (1 << 30))
}

// ServeHTTP answers a request of S3.
func (s *Store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.trace {
		log.Println(r.Method, r.URL, r.Header.Get("Range"), r.ContentLength)
	}
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case isRead && !r.URL.Query().Has("list-type"):
		s.gets.Add(1)
	case r.Method != http.MethodDelete:
		s.puts.Add(1)
	}
	if !s.serveWithTail(w, r) {
		s.bucket.ServeHTTP(w, r)
	}
}
