//go:build peers

package manual

import "testing"

func TestTheDbtAdapterPassesTheTestsOfSnapshots(t *testing.T) {
	t.Parallel()
	runAdapterTests(t, "test_snapshots.py")
}

func TestDbtSnapshotsAndMicrobatchesHaveTheRowsOfPostgreSQL(t *testing.T) {
	t.Parallel()
	runBesidePostgreSQL(t, "history.py")
}

func TestDbtSnapshotsThatAreCutOffAtEachStatementLeaveTheRowsOfPostgreSQL(t *testing.T) {
	t.Parallel()
	runBesidePostgreSQL(t, "cutoff.py history killed late overtaken")
}
