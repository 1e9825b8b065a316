package grouphost

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
)

func TestTheBackupHoldsOnlyOffsetsThatAreCommitted(t *testing.T) {
	table, next := newOffsetTable(0), int64(0)
	add := func(e runner.Entry) {
		e.Offset = next
		next++
		require.NoError(t, table.replay(e))
	}
	commit := func(group string, offset *coordinator.Offset, producer int64) {
		key, value, err := records.Encode(coordinator.OffsetRecord{Group: group, Topic: "t", Offset: offset})
		require.NoError(t, err)
		add(runner.Entry{Key: key, Value: value, ProducerID: producer})
	}
	at := func(offset int64) *coordinator.Offset { return &coordinator.Offset{Offset: offset, ExpireMs: -1} }
	commit("plain", at(1), -1)
	commit("committed", at(2), 7)
	commit("overtaken", at(3), 7)
	commit("overtaken", at(4), -1)
	commit("deleted", at(5), 7)
	commit("deleted", nil, -1)
	commit("plain", at(6), 8)
	commit("open", at(7), 9)
	add(runner.Entry{ProducerID: 7, Marker: runner.CommitMarker})
	add(runner.Entry{ProducerID: 8, Marker: runner.AbortMarker})

	got := map[string]int64{}
	for _, saved := range table.current {
		r, err := records.Decode(saved.Key, saved.Value)
		require.NoError(t, err)
		got[r.(coordinator.OffsetRecord).Group] = r.(coordinator.OffsetRecord).Offset.Offset
	}
	require.Equal(t, map[string]int64{"plain": 1, "committed": 2, "overtaken": 4}, got)
}
