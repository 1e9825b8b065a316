package coordinator_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

// lastUptime returns the periods that a start would read.
func (r *rig) lastUptime() (periods []coordinator.Period) {
	for _, e := range r.log {
		if record, isUptime := e.Record.(coordinator.UptimeRecord); isUptime {
			periods = record.Periods
		}
	}
	return periods
}

func TestOffsetsExpireAfterTheirRetentionOfUptimeHoweverOftenTheCoordinatorMoves(t *testing.T) {
	for name, outage := range map[string]int64{"at once": 0, "overnight": 12 * hourMs, "after a month": 30 * day} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			live := func(times int) {
				for range times {
					require.NoError(t, r.commit(committing("active", "", -1, "t", 0, r.now)))
					r.pass(12 * hourMs)
					r.now += outage
					r.restart()
				}
			}
			live(20) // which does not count for a later commit
			require.NoError(t, r.commit(committing("idle", "", -1, "t", 0, 7)))
			live(13)
			r.pass(11 * hourMs)
			require.EqualValues(t, 7, r.committed("idle", "t", 0))
			live(2)
			require.EqualValues(t, -1, r.committed("idle", "t", 0))
			require.LessOrEqual(t, len(r.lastUptime()), 17)
		})
	}
}

func TestUptimeDoesNotCountTwiceAfterAClockWasSetBack(t *testing.T) {
	r := newRig(t)
	require.NoError(t, r.commit(committing("g", "", -1, "t", 0, 7)))
	r.pass(4 * day)
	r.now -= 4 * day
	r.restart()
	r.pass(6 * day)
	require.EqualValues(t, 7, r.committed("g", "t", 0))
}

func TestACheckpointKeepsTheUptime(t *testing.T) {
	r := newRig(t)
	require.NoError(t, r.commit(committing("g", "", -1, "t", 0, 7)))
	r.pass(4 * day)
	r.log = nil
	for _, records := range r.shard.Records() {
		for _, record := range records {
			r.log = append(r.log, coordinator.Entry{At: int64(len(r.log)), Record: record, ProducerID: -1})
		}
	}
	r.restart()
	r.pass(3*day + 2*hourMs)
	require.EqualValues(t, -1, r.committed("g", "t", 0))
}
