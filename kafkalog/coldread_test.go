package kafkalog

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// cachingFS has a page cache that holds each file from a position on.
type cachingFS struct {
	vfs.FS
	cachedFrom   int64
	evictedBelow int64
	t            *testing.T
}

type cachingFile struct {
	vfs.File
	fs *cachingFS
}

func (c *cachingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	file, err := c.FS.Open(name, mode)
	if err != nil {
		return nil, err
	}
	return cachingFile{file, c}, nil
}

func (f cachingFile) IsCached(off int64) (bool, error) { return off >= f.fs.cachedFrom, nil }

func (f cachingFile) Evict(off, n int64) error {
	require.Equal(f.fs.t, f.fs.evictedBelow, off, "no page is left out")
	f.fs.evictedBelow = off + n
	return nil
}

func TestOnlyReadsFromTheDeviceArePacedAndEvicted(t *testing.T) {
	const mib = 1 << 20
	readers := map[string]func(*Regions, *bytes.Buffer) error{
		"written": func(r *Regions, to *bytes.Buffer) error {
			n, err := r.WriteTo(to)
			require.Equal(t, r.Len(), n)
			return err
		},
		"appended": func(r *Regions, to *bytes.Buffer) error {
			b, err := r.AppendTo(nil)
			to.Write(b)
			return err
		},
	}
	for name, read := range readers {
		for _, cachedFrom := range []int64{0, 16 * mib, math.MaxInt64} {
			fs := &cachingFS{FS: memfs.New(), cachedFrom: cachedFrom, t: t}
			b := newBenchOn(t, fs)
			paced := int64(0)
			b.env.paceColdRead = func(time.Duration) { paced += coldStep }
			l := b.open(contiguousWith(PolicyDelete))
			var want, got bytes.Buffer
			for want.Len() < 24*mib {
				batch := data{records: 1, size: 100_000}.build(t)
				_, err := l.Append(batch, AppendOptions{})
				require.NoError(t, err)
				want.Write(batch)
			}
			for offset := int64(0); offset < l.LogEnd(); {
				regions, err := l.ReadRegions(offset, l.LogEnd(), 700_000)
				require.NoError(t, err)
				require.NoError(t, read(regions, &got))
				offset = regions.LastOffset + 1
				regions.Release()
			}
			require.True(t, bytes.Equal(want.Bytes(), got.Bytes()), name)
			cold := max(min(cachedFrom, 24*mib)-coldDistance, 0)
			require.InDelta(t, cold, paced, mib, name)
			require.InDelta(t, max(cold-coldDistance, 0), fs.evictedBelow, evictStep, name)
			require.LessOrEqual(t, fs.evictedBelow, cachedFrom, name)
		}
	}
}
