package soak

import (
	"bufio"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"
)

// gauge is something that must not grow for ever.
type gauge struct {
	name string
	// slack is the noise that it may have beyond its proportional allowance.
	slack float64
	read  func(*soak) float64
}

var gauges = []gauge{
	{"store bytes", 0, storeBytes},
	{"store objects", 20, storeObjects},
	{"lake data files", 20, lakeFiles(".parquet", count)},
	{"lake manifests", 20, lakeFiles(".avro", count)},
	{"lake metadata bytes", 32 << 10, lakeFiles(".metadata.json", fs.FileInfo.Size)},
	{"metadata bytes", 1 << 10, func(s *soak) float64 { return s.backupBytes("--data-dir=" + s.server.DataDir()) }},
	{"streams", 2, metric("tidemark_stream_streams")},
	{"stored bytes of tables", 0, metric("tidemark_tablet_stored_bytes")},
	{"stored bytes of tiered topics", 256 << 10, metric("tidemark_tier_stored_bytes")},
	{"heap bytes", 4 << 20, metric("go_memstats_heap_alloc_bytes")},
	{"resident bytes", 32 << 20, metric("process_resident_memory_bytes")},
	{"goroutines", 10, metric("go_goroutines")},
	{"descriptors", 10, metric("process_open_fds")},
}

func storeBytes(s *soak) (bytes float64) {
	s.eachObject(func(_ string, info fs.FileInfo) { bytes += float64(info.Size()) })
	return bytes
}

func storeObjects(s *soak) (objects float64) {
	s.eachObject(func(string, fs.FileInfo) { objects++ })
	return objects
}

func count(fs.FileInfo) int64 { return 1 }

// lakeFiles sums a measure of the files of lakes that have a suffix.
func lakeFiles(suffix string, measure func(fs.FileInfo) int64) func(*soak) float64 {
	return func(s *soak) (sum float64) {
		s.eachObject(func(path string, info fs.FileInfo) {
			if strings.HasSuffix(path, suffix) {
				sum += float64(measure(info))
			}
		})
		return sum
	}
}

// eachObject visits the files of the store, except those that are deleted meanwhile.
func (s *soak) eachObject(visit func(path string, info fs.FileInfo)) {
	require.NoError(s, filepath.Walk(s.store, func(path string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil && !info.IsDir() {
			visit(path, info)
		}
		return err
	}))
}

// backupBytes returns the size of the metadata's state, which is the size of a backup.
func (s *soak) backupBytes(source string) float64 {
	file := filepath.Join(s.dir, "backup")
	out, err := exec.CommandContext(s.ctx, s.binary, "backup", file, source).CombinedOutput()
	require.NoError(s, err, "%s", out)
	info, err := os.Stat(file)
	require.NoError(s, err)
	return float64(info.Size())
}

// metric reads a metric without labels.
func metric(name string) func(*soak) float64 {
	return func(s *soak) float64 {
		value, found := s.metrics()[name]
		require.True(s, found, "the server has no metric "+name)
		return value
	}
}

// metrics returns the server's metrics by their names with their labels.
func (s *soak) metrics() map[string]float64 {
	request, err := http.NewRequestWithContext(s.ctx, http.MethodGet, "http://"+s.server.HTTPAddr()+"/metrics", nil)
	require.NoError(s, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(s, err)
	defer func() { _ = response.Body.Close() }()
	values := map[string]float64{}
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		if line := lines.Text(); !strings.HasPrefix(line, "#") {
			space := strings.LastIndexByte(line, ' ')
			values[line[:space]], err = strconv.ParseFloat(line[space+1:], 64)
			require.NoError(s, err)
		}
	}
	return values
}
