package kvtablet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAKeyCountsAsUnflushedUntilItsFlushHasEnded(t *testing.T) {
	keys, entries := newUnflushedKeys(maxMemtable), []entry{{key: []byte("a")}, {key: []byte("b")}, {key: []byte("c")}}
	requireUnflushed := func(want ...int32) {
		t.Helper()
		maybe, not := keys.split(entries, []int32{0, 1, 2})
		require.Equal(t, want, maybe)
		require.Len(t, not, len(entries)-len(want))
	}
	first, second := make(chan struct{}), make(chan struct{})
	keys.add(entries[:1])
	keys.rotate(first)
	keys.add(entries[1:2])
	keys.rotate(second)
	keys.add(entries[2:])
	requireUnflushed(0, 1, 2)
	close(first)
	requireUnflushed(1, 2)
	close(second)
	keys.rotate(make(chan struct{}))
	requireUnflushed(2)
}
