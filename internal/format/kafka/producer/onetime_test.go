package producer

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOneTimeProducersExpireBeforeOthers(t *testing.T) {
	day := (24 * time.Hour).Milliseconds()
	entries := []ProducerSnapshotEntry{{ProducerID: 1, TxnFirstOffset: -1}, {ProducerID: FirstOneTimeID, TxnFirstOffset: -1}}
	running, restarted := NewState(), NewState()
	running.Load(entries, 0, day)
	running.Expire(OneTimeExpiration.Milliseconds()-1, day)
	require.Len(t, running.Producers, 2)

	running.Expire(OneTimeExpiration.Milliseconds(), day)
	restarted.Load(entries, OneTimeExpiration.Milliseconds(), day)
	for _, state := range []*State{running, restarted} {
		require.Equal(t, []int64{1}, slices.Collect(maps.Keys(state.Producers)))
	}
}
