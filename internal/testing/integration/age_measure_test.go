package integration

import (
	"math"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
)

const (
	ageStore       = "store"
	requestsMetric = "tidemark_objstore_requests_total"
)

// total adds up the samples of a counter since the node's start.
func (r *ingestRig) total(metric string) (sum float64) {
	samples := regexp.MustCompile(`(?m)^`+metric+`(?:\{.*\})? (.*)$`).FindAllStringSubmatch(r.metrics(), -1)
	require.NotEmpty(r.t, samples, metric)
	for _, sample := range samples {
		value, err := strconv.ParseFloat(sample[1], 64)
		require.NoError(r.t, err)
		sum += value
	}
	return sum
}

// storedFigures describes the object store and the metadata.
type storedFigures struct {
	Objects, Bytes, KeyedFiles  float64
	MetadataBytes, LargestValue float64
	LargestKey                  string
}

// measureStored needs a machine that is switched off.
func measureStored(t *testing.T, m *nodetest.Machine) (f storedFigures) {
	store, err := dir.Open(m.FS, ageStore)
	require.NoError(t, err)
	defer func() { require.NoError(t, store.Close()) }()
	for object, err := range objstore.Objects(t.Context(), store.List, "") {
		require.NoError(t, err)
		if strings.HasSuffix(object.Key, ".sst") {
			f.KeyedFiles++
		}
		f.Objects++
		f.Bytes += float64(object.Size)
	}

	backend, err := m.Meta.Open()
	require.NoError(t, err)
	defer func() { require.NoError(t, backend.Close()) }()
	log, err := meta.Open(t.Context(), backend, meta.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	f.MetadataBytes = float64(len(log.View().EncodeSnapshot()))
	for key, pair := range log.View().List("") {
		if size := float64(len(pair.Value)); size > f.LargestValue {
			f.LargestValue = size
			f.LargestKey = key
		}
	}
	return f
}

// sampleHeapFinely prepares [liveHeap]. It affects the whole process, so it is for simulations. A short run has a
// smaller heap, and needs more samples for the same precision.
func sampleHeapFinely() { runtime.MemProfileRate = sweep.Count(8<<10, 64<<10) }

// liveHeap estimates the bytes in use from the heap profile. It leaves out the disks that are simulated in memory, Pebble's block
// cache, which fills up to its fixed share of the memory, and the shared zstd codecs, which are allocated at their first use.
func liveHeap() (bytes float64) {
	for range 3 { // pools and the profile lag by two collections
		runtime.GC()
	}
	var records []runtime.MemProfileRecord
	count, isWhole := runtime.MemProfile(nil, false)
	for !isWhole {
		records = make([]runtime.MemProfileRecord, 2*count)
		count, isWhole = runtime.MemProfile(records, false)
	}
	for _, r := range records[:count] {
		if r.InUseObjects() > 0 && !isLeftOut(r.Stack()) {
			size := float64(r.InUseBytes() / r.InUseObjects())
			sampledShare := 1 - math.Exp(-size/float64(runtime.MemProfileRate))
			bytes += float64(r.InUseBytes()) / sampledShare
		}
	}
	return math.Round(bytes)
}

func isLeftOut(stack []uintptr) bool {
	frames := runtime.CallersFrames(stack)
	for {
		frame, more := frames.Next()
		for _, name := range []string{"/memfs.", "/metatest.", "vfs.(*memFile)", "pebble/v2/internal/cache.", "compress/zstd."} {
			if strings.Contains(frame.Function, name) {
				return true
			}
		}
		if !more {
			return false
		}
	}
}
