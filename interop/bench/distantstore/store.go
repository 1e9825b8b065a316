// Package distantstore is an S3 bucket in memory that delays every request, for benchmarks.
package distantstore

import (
	"bytes"
	"encoding/pem"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// List prices of S3 Standard in us-east-1, in dollars for one request. DELETE is free.
const putPrice, getPrice = 0.005 / 1000, 0.0004 / 1000

// Bucket is the name of the only bucket.
const Bucket = "bench"

// Store is safe for concurrent use. A real store on this machine would take the CPU from the server, and add a latency of its own.
type Store struct {
	*httptest.Server
	delay      time.Duration
	trace      bool
	puts, gets atomic.Int64 // by price: POST and LIST count as PUT, HEAD as GET

	mu      sync.Mutex
	objects map[string]object
	uploads map[string]map[int][]byte
	nextID  int
}

type object struct {
	data     []byte
	modified time.Time
}

// Start serves HTTPS, as S3 does: over plain HTTP the AWS SDK hashes every body, which doubles a server's CPU time. With trace it
// logs each request. The caller closes the store.
func Start(delay time.Duration, trace bool) *Store {
	s := &Store{delay: delay, trace: trace, objects: map[string]object{}, uploads: map[string]map[int][]byte{}}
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
	body := make([]byte, max(r.ContentLength, 0))
	if _, err := io.ReadFull(r.Body, body); err != nil {
		return // the node was killed
	}
	if s.trace {
		log.Println(r.Method, r.URL, r.Header.Get("Range"), len(body))
	}
	time.Sleep(s.delay)
	key := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/"+Bucket), "/")
	w.Header().Set("ETag", `"0"`)
	if key != "" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		s.gets.Add(1)
		s.get(w, r, key)
		return
	}
	if r.Method != http.MethodDelete {
		s.puts.Add(1)
	}
	query := r.URL.Query()
	switch {
	case query.Has("delete"):
		s.deleteMany(w, body)
	case key == "":
		s.list(w, query)
	case query.Has("uploads"), query.Has("uploadId"):
		s.multipart(w, r, key, body)
	case r.Method == http.MethodDelete:
		s.delete(key)
		w.WriteHeader(http.StatusNoContent)
	default:
		s.put(w, r, key, body)
	}
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

func (s *Store) get(w http.ResponseWriter, r *http.Request, key string) {
	s.mu.Lock()
	o, found := s.objects[key]
	s.mu.Unlock()
	if !found {
		refuse(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", o.modified, bytes.NewReader(o.data))
}

func (s *Store) put(w http.ResponseWriter, r *http.Request, key string, data []byte) (stored bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, exists := s.objects[key]; exists && r.Header.Get("If-None-Match") == "*" {
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return false
	}
	s.objects[key] = object{data, time.Now().UTC()}
	return true
}

func (s *Store) delete(keys ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		delete(s.objects, key)
	}
}

func (s *Store) deleteMany(w http.ResponseWriter, body []byte) {
	var request struct {
		Keys []string `xml:"Object>Key"`
	}
	if err := xml.Unmarshal(body, &request); err != nil {
		refuse(w, http.StatusBadRequest, "MalformedXML")
		return
	}
	s.delete(request.Keys...)
	_, _ = io.WriteString(w, "<DeleteResult/>")
}

func (s *Store) list(w http.ResponseWriter, query url.Values) {
	type entry struct {
		Key          string
		Size         int
		LastModified time.Time
	}
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []entry
	}
	limit, err := strconv.Atoi(query.Get("max-keys"))
	if err != nil {
		limit = 1000
	}
	after := max(query.Get("continuation-token"), query.Get("start-after"))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if key <= after || !strings.HasPrefix(key, query.Get("prefix")) {
			continue
		}
		if len(page.Contents) == limit {
			page.IsTruncated, page.NextContinuationToken = true, page.Contents[limit-1].Key
			break
		}
		page.Contents = append(page.Contents, entry{key, len(s.objects[key].data), s.objects[key].modified})
	}
	_ = xml.NewEncoder(w).Encode(page)
}

func (s *Store) multipart(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	query := r.URL.Query()
	s.mu.Lock()
	parts := s.uploads[query.Get("uploadId")]
	var whole [][]byte
	switch {
	case query.Has("uploads"):
		s.nextID++
		s.uploads[strconv.Itoa(s.nextID)] = map[int][]byte{}
		_, _ = fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%d</UploadId></InitiateMultipartUploadResult>", s.nextID)
	case parts == nil:
		refuse(w, http.StatusNotFound, "NoSuchUpload")
	case r.Method == http.MethodPut:
		number, _ := strconv.Atoi(query.Get("partNumber"))
		parts[number] = body
	case r.Method == http.MethodDelete:
		delete(s.uploads, query.Get("uploadId"))
		w.WriteHeader(http.StatusNoContent)
	default:
		for _, number := range slices.Sorted(maps.Keys(parts)) {
			whole = append(whole, parts[number])
		}
		delete(s.uploads, query.Get("uploadId"))
	}
	s.mu.Unlock()
	if whole != nil && s.put(w, r, key, bytes.Join(whole, nil)) {
		_, _ = io.WriteString(w, "<CompleteMultipartUploadResult/>")
	}
}
