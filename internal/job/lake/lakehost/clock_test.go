package lakehost

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// lakeTimes returns the times of the snapshots in the current metadata file, and the latest time of any kind in it.
func (r *rig) lakeTimes() (snapshots []int64, latestMs int64) {
	text, err := r.store.Get(r.ctx, strings.TrimPrefix(r.state().MetadataLocation, "s3://bucket/"))
	require.NoError(r, err)
	type dated struct {
		Ms int64 `json:"timestamp-ms"`
	}
	var file struct {
		Snapshots []dated `json:"snapshots"`
		Log       []dated `json:"metadata-log"`
		UpdatedMs int64   `json:"last-updated-ms"`
	}
	require.NoError(r, json.Unmarshal(text, &file))
	latestMs = file.UpdatedMs
	for _, s := range file.Snapshots {
		snapshots = append(snapshots, s.Ms)
	}
	for _, d := range append(file.Log, file.Snapshots...) {
		latestMs = max(latestMs, d.Ms)
	}
	return snapshots, latestMs
}

func TestALakeWhoseTimesLieInTheFutureGoesOnExpiring(t *testing.T) {
	const year = 365 * 24 * time.Hour
	options := logOptions()
	options.RetentionMs = (2 * settle).Milliseconds()
	run(t, options, func(r *rig) {
		r.clockLead.Store(int64(year))
		r.node.Jump(year)
		r.write("[1,1]")
		r.sync()
		r.clockLead.Store(0)
		r.node.Jump(-year)
		r.write("[1,2]")
		r.sync()
		r.pass(settle)
		snapshots, latestMs := r.lakeTimes()
		require.Len(r, snapshots, 1)
		require.LessOrEqual(r, latestMs, time.Now().UnixMilli())
		require.Zero(r, r.inLogs())
		r.write("[1,3]")
		require.Equal(r, "[1,1] [1,2] [1,3]", r.all())
		r.pass(settle + settle/2)
		require.Equal(r, "[1,3]", r.all())
	})
}

func TestALakeKeepsItsRowsAndSnapshotsWhileTheClockIsInDoubt(t *testing.T) {
	options := logOptions()
	options.RetentionMs = settle.Milliseconds()
	run(t, options, func(r *rig) {
		r.isClockInDoubt.Store(true)
		r.write("[1,1]")
		r.pass(2 * settle)
		snapshots, _ := r.lakeTimes()
		require.Len(r, snapshots, 2)
		require.Equal(r, "[1,1]", r.all())
		r.isClockInDoubt.Store(false)
		r.pass(settle)
		snapshots, _ = r.lakeTimes()
		require.Len(r, snapshots, 1)
		require.Empty(r, r.all())
	})
}
