package memwatch

import (
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSamplesFollowCollectionsUntilTheyAreStopped(t *testing.T) {
	var stopped, running atomic.Int64
	stop := AfterCollections(func(Usage) { stopped.Add(1) })
	defer AfterCollections(func(Usage) { running.Add(1) })()
	for stopped.Load() < 3 {
		runtime.GC()
	}
	stop()
	calls := stopped.Load()
	for want := running.Load() + 3; running.Load() < want; {
		runtime.GC()
	}
	require.Equal(t, calls, stopped.Load())
}
