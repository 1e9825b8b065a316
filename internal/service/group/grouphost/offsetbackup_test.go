package grouphost

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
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

func TestAPositionComesWholeFromTheLogOrFromTheBackup(t *testing.T) {
	share := func(partition int32, r sharegroup.Record) savedRecord {
		r.Partition = assignor.Partition{Topic: [16]byte{1}, Index: partition}
		key, value, err := records.Encode(coordinator.ShareRecord{Group: "g", Record: r})
		require.NoError(t, err)
		return savedRecord{Key: key, Value: value}
	}
	position := func(partition int32, next int64) savedRecord {
		return share(partition, sharegroup.Record{Kind: sharegroup.PositionKind, Value: sharegroup.Position{Next: next}})
	}
	page := func(partition int32) savedRecord {
		return share(partition, sharegroup.Record{Kind: sharegroup.PageKind, Page: 2, Value: []sharestate.Range{{First: 2100, Last: 2200}}})
	}
	saved := savedOffsets{Records: []savedRecord{page(0), position(0, 3000), page(1), position(1, 3000)}}
	missingFrom := func(log ...savedRecord) (missing []savedRecord) {
		found, err := saved.missingFrom(func(visit func(runner.Entry) error) error {
			for _, r := range log {
				require.NoError(t, visit(runner.Entry{Key: r.Key, Value: r.Value}))
			}
			return nil
		})
		require.NoError(t, err)
		for _, r := range found {
			missing = append(missing, savedRecord{Key: r.Key, Value: r.Value})
		}
		return missing
	}
	require.Equal(t, saved.Records, missingFrom())
	require.Equal(t, saved.Records[2:], missingFrom(position(0, 10)), "the log is an older copy")
	require.Equal(t, saved.Records[1:], missingFrom(page(0)), "a restore was interrupted")
}
