package lazymem

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestStrictOvercommitIsDetected(t *testing.T) {
	for mode, want := range map[string]bool{"0\n": false, "1\n": false, "2\n": true} {
		require.Equal(t, want, strictOvercommit(fstest.MapFS{"proc/sys/vm/overcommit_memory": {Data: []byte(mode)}}))
	}
	require.False(t, strictOvercommit(fstest.MapFS{}))
}
