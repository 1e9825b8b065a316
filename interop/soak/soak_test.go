package soak

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
)

const (
	roundsPerSample = 10
	// maxExtension is how many times its planned length a run may take before a gauge counts as growing.
	maxExtension = 3
	patience     = 5 * time.Minute
)

// The caches are small, so that they are full after a few seconds.
var settings = []string{
	"--upload.interval=500ms", "--compact.interval=2s", "--compact.minor_interval=1s", "--compact.major_interval=3s",
	"--gc.interval=500ms", "--gc.grace=2s", "--remote.log.manager.task.interval.ms=250",
	"--log.retention.check.interval.ms=500", "--writer.ttl=2s", "--lake.snapshot_retention=1s", "--log-level=warn",
	"--memory-limit=512MiB", "--cache.wal_size=4MiB", "--cache.block_size=1MiB", "--cache.index_size=1MiB",
}

// soak is a running server and its clients.
type soak struct {
	*testing.T
	ctx                context.Context
	dir, store, binary string
	server             *server.Server
	tables             *tableclient.Client
	kafka              *kgo.Client
}

func start(t *testing.T, settings []string) *soak {
	s := &soak{T: t, ctx: t.Context(), dir: t.TempDir()}
	s.store = filepath.Join(s.dir, "store")
	data := filepath.Join(s.dir, "data")
	require.NoError(t, os.Mkdir(data, 0o700))
	install, err := server.Located()
	require.NoError(t, err)
	s.binary, err = server.BuildTidemark(install, s.dir)
	require.NoError(t, err)
	s.server, err = server.NewTidemark(server.TidemarkOptions{Dir: data, Binary: s.binary, Args: append(settings, "--store=file://"+s.store)})
	require.NoError(t, err)
	require.NoError(t, s.server.Start(s.ctx))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.server.Output())
		}
		require.NoError(t, s.server.Kill())
	})
	s.tables, err = tableclient.Dial(s.server.FlightAddr())
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.tables.Close() })
	s.kafka, err = kgo.NewClient(kgo.SeedBrokers(s.server.Addr()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordDeliveryTimeout(patience))
	require.NoError(t, err)
	t.Cleanup(s.kafka.Close)
	return s
}

func TestEverythingLevelsOffAndExpiredRowsLeaveTheStore(t *testing.T) {
	t.Parallel()
	s := start(t, settings)
	s.run(workloads, gauges)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		assert.Empty(t, s.objectsWithRows(), "objects that hold deleted rows")
		assert.Zero(t, lakeFiles(".parquet", count)(s), "Parquet files of empty tables")
	}, patience, time.Second)
	require.NoError(t, s.server.Alive())
	require.NotContains(t, s.server.Output(), "ERROR")
}

// run writes until the gauges have leveled off, and finishes the workloads.
func (s *soak) run(workloads []workload, gauges []gauge) {
	length, err := time.ParseDuration(cmp.Or(os.Getenv("SOAK"), "40s"))
	require.NoError(s, err, "SOAK")
	roundInterval, err := time.ParseDuration(cmp.Or(os.Getenv("SOAK_INTERVAL"), "100ms"))
	require.NoError(s, err, "SOAK_INTERVAL")
	require.Positive(s, roundInterval, "SOAK_INTERVAL")
	// A run is counted in rounds, not in time: a slow machine takes longer and writes as much.
	planned := int(length / roundInterval / roundsPerSample)
	require.GreaterOrEqual(s, planned, 40, "SOAK: the first quarter must outlast retention, compaction and the grace period")

	var writers []writer
	for _, w := range workloads {
		writers = append(writers, w(s))
	}
	rounds, samples := 0, make([][]float64, len(gauges))
	pace := time.NewTicker(roundInterval)
	defer pace.Stop()
	for taken := 0; taken < planned || (taken < maxExtension*planned && len(growing(gauges, samples, planned)) > 0); taken++ {
		for range roundsPerSample {
			<-pace.C
			s.round(writers, rounds)
			rounds++
		}
		for i, g := range gauges {
			samples[i] = append(samples[i], g.read(s))
		}
	}
	for i, g := range gauges {
		s.Logf("%s: %.0f", g.name, samples[i])
	}
	require.Empty(s, growing(gauges, samples, planned), "these do not level off")
	require.NotEmpty(s, s.objectsWithRows(), "the search for rows works")

	for _, w := range writers {
		if w.finish != nil {
			require.NoError(s, w.finish(rounds))
		}
	}
}

// round lets all workloads write at the same time.
func (s *soak) round(writers []writer, round int) {
	errs := make([]error, len(writers))
	var all sync.WaitGroup
	for i, w := range writers {
		all.Go(func() { errs[i] = w.write(round) })
	}
	all.Wait()
	require.NoError(s, errors.Join(errs...))
}

func growing(gauges []gauge, samples [][]float64, planned int) (names []string) {
	for i, g := range gauges {
		if !levelsOff(samples[i], planned, g.slack) {
			names = append(names, g.name)
		}
	}
	return names
}

func (s *soak) objectsWithRows() (paths []string) {
	s.eachObject(func(path string, _ fs.FileInfo) {
		data, err := os.ReadFile(path)
		if (err != nil && !errors.Is(err, fs.ErrNotExist)) || bytes.Contains(data, []byte(marker)) {
			paths = append(paths, path)
		}
	})
	return paths
}
