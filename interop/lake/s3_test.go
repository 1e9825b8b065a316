package lake

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

// flakyStore passes requests on to an S3 server. While it is on, it fails the first try of each read of a Parquet file.
type flakyStore struct {
	proxy  http.Handler
	on     atomic.Bool
	tried  sync.Map
	failed atomic.Int64
}

func (s *flakyStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.on.Load() && r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, ".parquet") {
		if _, again := s.tried.LoadOrStore(r.URL.Path+r.Header.Get("Range"), true); !again {
			s.failed.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
	}
	s.proxy.ServeHTTP(w, r)
}

func keysOf(t *testing.T, store objstore.Store, prefix, part string) (keys []string) {
	for object, err := range objstore.Objects(t.Context(), store.List, prefix) {
		require.NoError(t, err)
		if strings.Contains(object.Key, part) {
			keys = append(keys, object.Key)
		}
	}
	return keys
}

// addDamagedSave continues the recovery catalog with an object that cannot be read.
func addDamagedSave(t *testing.T, store objstore.Store) {
	saves := keysOf(t, store, "tidemark-catalog/", "/log/0")
	folder, name, _ := strings.Cut(saves[len(saves)-1], "/log/")
	var generation, sequence, from, to int64
	_, err := fmt.Sscanf(name, "%d-%d-%d-%d", &generation, &sequence, &from, &to)
	require.NoError(t, err)
	key := fmt.Sprintf("%s/log/%020d-%020d-%020d-%020d", folder, generation, sequence+1, to+1, to+1)
	require.NoError(t, store.Put(t.Context(), key, []byte("damaged")))
}

func TestALakeOnS3IsReadThroughFaultsAndCheckedRepairedAndPurgedAfterALossyRecovery(t *testing.T) {
	const secret = "0qX7vZp1LkW9"
	s3, err := server.NewSeaweed(install, t.TempDir())
	require.NoError(t, err)
	start(t, s3)
	bucket, err := server.MakeSeaweedBucket(t.Context(), s3.Addr(), "tidemark")
	require.NoError(t, err)
	objects, err := cloud.Open(t.Context(), bucket, cloud.Options{})
	require.NoError(t, err)
	defer func() { _ = objects.Close() }()
	flaky := &flakyStore{proxy: httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s3.Addr()})}
	front := httptest.NewServer(flaky)
	t.Cleanup(front.Close)
	t.Setenv("AWS_MAX_ATTEMPTS", "1") // so that any retry is the node's

	first := startTidemark(t, "--store", server.SeaweedBucket(front.Listener.Addr().String(), "tidemark"), "--wal.batch_interval=10ms")
	at := "--flight=" + first.FlightAddr()
	command(t, "id\n1\n", "write", "old", at, "--create", "--lake", "--log-retention=1ms")
	command(t, "", "table", "sync", "old", at)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		assert.Contains(c, command(t, "", "table", "describe", "old", at, "--output=json"), `"live_bytes": 0,`)
	}, time.Minute, 200*time.Millisecond, "the rows leave the log")
	flaky.on.Store(true)
	require.Equal(t, "id\n1\n", command(t, "", "read", "old", at, "--format=csv"))
	require.Positive(t, flaky.failed.Load())
	flaky.on.Store(false)

	command(t, "", "table", "create", "t", at, "--schema=id int64, v string", "--lake")
	for n := range 4 {
		command(t, fmt.Sprintf("id,v\n%d,%s\n", n, secret), "write", "t", at)
		command(t, "", "table", "sync", "t", at)
	}
	require.NoError(t, first.Kill())
	addDamagedSave(t, objects)
	second, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: binary, Args: []string{"--store", bucket, "--wal.batch_interval=10ms"}})
	require.NoError(t, err)
	dir := "--data-dir=" + second.DataDir()
	command(t, "", "recover", "--store", bucket, dir, "--leave-out-damaged", "--execute")
	require.Contains(t, command(t, "", "meta", "dump", "keys", dir), "lake/keep/2")

	lost := keysOf(t, objects, "lake/default/old-", ".parquet")[0]
	require.NoError(t, objects.Delete(t.Context(), lost))
	findings, err := exec.CommandContext(t.Context(), binary, "check", "--store", bucket, dir).Output()
	require.Error(t, err)
	require.Contains(t, string(findings), lost)

	start(t, second)
	at = "--flight=" + second.FlightAddr()
	require.Contains(t, command(t, "", "table", "repair", "old", at, "--execute"), "repaired old, but for 1 lost row")
	command(t, "", "table", "trim", "old", at, "--before=1", "--execute")
	command(t, "id,v\n4,kept\n", "write", "t", at)
	command(t, "", "table", "trim", "t", at, "--before=4", "--execute")
	command(t, "", "table", "sync", "t", at)
	require.NotEmpty(t, laketest.Search(t, objects, secret))
	command(t, "", "table", "purge", "t", at, "--execute")
	require.Equal(t, "id,v\n4,kept\n", command(t, "", "read", "t", at, "--format=csv"))
	require.Empty(t, laketest.Search(t, objects, secret))
	require.NoError(t, second.Stop(t.Context()))
	require.NotContains(t, command(t, "", "meta", "dump", "keys", dir), "lake/keep/2")
	require.Contains(t, command(t, "", "check", "--deep", "--store", bucket, dir), "damage 0")
}
