package kvtablet

import (
	"encoding/binary"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/filefilter"
)

const filterTestCacheBytes = 256 << 10

func numberKey(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }

// bytesReadForSeeks writes the even keys below a bound to one file, seeks the last thousand keys with Pebble's own policy, and returns
// the bytes that the cache did not have.
func bytesReadForSeeks(t *testing.T, written pebble.FilterPolicy, bound int) uint64 {
	fs := vfs.NewMem()
	open := func(policy pebble.FilterPolicy) *pebble.DB {
		o := &pebble.Options{FS: fs, CacheSize: filterTestCacheBytes, MemTableSize: memtableBytes, DisableWAL: true}
		o.Levels[0].FilterPolicy = policy
		db, err := pebble.Open("", o)
		require.NoError(t, err)
		return db
	}
	db := open(written)
	batch := db.NewBatch()
	for n := 0; n < bound; n += 2 {
		require.NoError(t, batch.Set(numberKey(n), nil, nil))
	}
	require.NoError(t, batch.Commit(pebble.NoSync))
	require.NoError(t, db.Flush())
	require.NoError(t, db.Close())

	db = open(bloom.FilterPolicy(10))
	it, err := db.NewIter(&pebble.IterOptions{UseL6Filters: true})
	require.NoError(t, err)
	for n := bound - 1000; n < bound; n++ {
		require.Equal(t, n%2 == 0, it.SeekPrefixGE(numberKey(n)), "key %d", n)
	}
	stats := it.Stats().InternalStats
	require.NoError(t, it.Close())
	require.NoError(t, db.Close())
	return stats.BlockBytes - stats.BlockBytesInCache
}

func TestSeeksInAFileOfManyKeysDoNotEachReadItsFilter(t *testing.T) {
	const bound = 120_000
	require.Less(t, bytesReadForSeeks(t, filefilter.Policy(filterTestCacheBytes), bound), uint64(100<<10))
	require.Greater(t, bytesReadForSeeks(t, bloom.FilterPolicy(10), bound), uint64(50<<20), "Pebble no longer needs filefilter")
}

func TestAFileOfFewKeysHasPebblesFilter(t *testing.T) {
	ours := filefilter.Policy(filterTestCacheBytes).NewWriter(pebble.TableFilter)
	theirs := bloom.FilterPolicy(10).NewWriter(pebble.TableFilter)
	for n := range 10_000 {
		ours.AddKey(numberKey(n))
		theirs.AddKey(numberKey(n))
	}
	require.Equal(t, theirs.Finish(nil), ours.Finish(nil))
}
