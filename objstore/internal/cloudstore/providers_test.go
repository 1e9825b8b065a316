package cloudstore_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"gocloud.dev/blob/gcsblob"
	"gocloud.dev/gcp"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

// behind opens a fake S3 behind a handler that may answer in its place.
func behind(t *testing.T, o cloud.Options, handled func(http.ResponseWriter, *http.Request) bool) *cloud.Store {
	f := newFakeS3(t)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !handled(w, r) {
			f.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(front.Close)
	s, err := cloud.Open(t.Context(), "s3://b?endpoint="+front.URL, o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestEveryCallThatGetsNoAnswerFailsForARetry(t *testing.T) {
	s := behind(t, cloud.Options{Timeout: 20 * time.Millisecond}, func(w http.ResponseWriter, r *http.Request) bool {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/b/half" {
			w.Header().Set("Content-Length", "10")
			w.(http.Flusher).Flush()
		}
		<-r.Context().Done()
		return true
	})
	ctx, failure := t.Context(), func(_ any, err error) error { return err }
	for i, err := range []error{
		s.Put(ctx, "k", nil), s.PutIfAbsent(ctx, "k", make([]byte, 8<<20)), failure(s.Get(ctx, "k")), failure(s.Get(ctx, "half")),
		s.ReadRange(ctx, "half", make([]byte, 10), 0), failure(s.Head(ctx, "k")), failure(s.List(ctx, objstore.ListRequest{})),
		failure(s.Create(ctx, "k")), s.Delete(ctx, "k"), s.Delete(ctx, manyKeys()...),
	} {
		require.True(t, objstore.Retriable(err), "call %d: %v", i, err)
		require.NotErrorIs(t, err, context.Canceled)
	}
}

func TestAStoreThatIsTooSlowForADeleteOfManyGetsOneKeyAtATime(t *testing.T) {
	s := behind(t, cloud.Options{Timeout: 250 * time.Millisecond}, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPost {
			return false
		}
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
		return true
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	retry := func(call func() error) error {
		return backoff.Every(time.Millisecond).Retry(ctx, objstore.Retriable, call)
	}
	keys := manyKeys()
	last := keys[len(keys)-1]
	require.NoError(t, retry(func() error { return s.Put(ctx, last, nil) }))
	require.NoError(t, retry(func() error { return s.Delete(ctx, keys...) }))
	require.ErrorIs(t, retry(func() error { _, err := s.Head(ctx, last); return err }), objstore.ErrNotFound)
}

func TestAnExpiredTokenIsRetriable(t *testing.T) {
	s := behind(t, cloud.Options{}, func(w http.ResponseWriter, _ *http.Request) bool {
		fakes3.WriteError(w, http.StatusBadRequest, "ExpiredToken")
		return true
	})
	require.ErrorIs(t, s.PutIfAbsent(t.Context(), "k", nil), objstore.ErrTransient)
	_, err := s.Head(t.Context(), "k")
	require.ErrorIs(t, err, objstore.ErrTransient)
}

func TestBurstsOfPutsReuseTheirConnections(t *testing.T) {
	const burst = 50
	var mu sync.Mutex
	peers, arrived, full := map[string]bool{}, 0, make(chan struct{})
	s := behind(t, cloud.Options{}, func(_ http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		peers[r.RemoteAddr] = true
		all := full
		arrived++
		if arrived%burst == 0 {
			close(full)
			full = make(chan struct{})
		}
		mu.Unlock()
		<-all
		return false
	})
	for range 10 {
		var puts errgroup.Group
		for range burst {
			puts.Go(func() error { return s.Put(t.Context(), "k", []byte("v")) })
		}
		require.NoError(t, puts.Wait())
	}
	mu.Lock()
	defer mu.Unlock()
	require.Less(t, len(peers), 4*burst)
}

func TestTheProbePassesWhereAKeyTakesOneWriteASecond(t *testing.T) {
	var written sync.Map
	s := behind(t, cloud.Options{}, func(w http.ResponseWriter, r *http.Request) bool {
		multipart := r.URL.Query().Has("uploadId")
		if (r.Method == http.MethodPut && !multipart) || (r.Method == http.MethodPost && multipart) {
			if first, again := written.LoadOrStore(r.URL.Path, time.Now()); again && time.Since(first.(time.Time)) < time.Second {
				fakes3.WriteError(w, http.StatusTooManyRequests, "TooManyRequests")
				return true
			}
		}
		return false
	})
	require.NoError(t, objstore.Probe(t.Context(), s))
}

func TestADirectoryBucketHasWhatAWALNeeds(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	const name = "b--use1-az4--x-s3"
	f := fakes3.New(fakes3.Options{Bucket: name, Directory: true}).Start(t)
	for _, checksums := range []string{"when_required", "when_supported"} { // the latter as without an endpoint
		ctx := t.Context()
		s, err := cloud.Open(ctx, "s3://"+name+"/"+checksums+"?request_checksum_calculation="+checksums+"&endpoint="+f.Endpoint(), cloud.Options{})
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, objstore.ProbeWAL(ctx, s))
		var want []string
		for i := range 20 {
			want = append(want, fmt.Sprintf("wal/1%02d", i))
			require.NoError(t, s.PutIfAbsent(ctx, want[i], nil))
		}
		require.NoError(t, s.Put(ctx, "wal/200", nil))
		inPages := func(ctx context.Context, r objstore.ListRequest) (objstore.Page, error) {
			r.Limit = 3
			return s.List(ctx, r)
		}
		var keys []string
		for o, err := range objstore.Objects(ctx, inPages, "wal/1") {
			require.NoError(t, err)
			keys = append(keys, o.Key)
		}
		require.ElementsMatch(t, want, keys)
		require.NotEqual(t, want, keys, "the mock lists in no order")
	}
}

func TestASmallPutToGCSAllocatesLittle(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, `{"name":"k","crc32c":"4waSgw=="}`)
	}))
	defer server.Close()
	t.Setenv("STORAGE_EMULATOR_HOST", server.Listener.Addr().String())
	t.Setenv("GCE_METADATA_HOST", server.Listener.Addr().String())
	bucket, err := gcsblob.OpenBucket(t.Context(), &gcp.HTTPClient{Client: *server.Client()}, "b", nil)
	require.NoError(t, err)
	s := newStore(t, bucket)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	require.NoError(t, s.PutIfAbsent(t.Context(), "k", []byte("123456789")))
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(4<<20))
	require.NoError(t, s.Close())
}
