package laketest

import (
	"slices"

	"github.com/apache/iceberg-go"
	"github.com/stretchr/testify/require"
)

// Appended returns what an incremental read of Spark or PyIceberg gets after a snapshot, or from the beginning if that is 0, in the
// form of [Table.Lines]. It returns false where they fail, because that snapshot is no ancestor of the current one.
func (t *Table) Appended(after int64) (lines []string, ok bool) {
	for id := t.Current().ID; id != after; {
		at := slices.IndexFunc(t.Snapshots, func(s Snapshot) bool { return s.ID == id })
		if at < 0 {
			return lines, after == 0
		}
		if t.Snapshots[at].Summary["operation"] == "append" {
			lines = append(lines, t.addedBy(t.Snapshots[at])...)
		}
		id = t.Snapshots[at].ParentID
	}
	return lines, true
}

func (t *Table) addedBy(s Snapshot) (lines []string) {
	manifests, err := iceberg.ReadManifestList(t.get(s.ManifestList))
	require.NoError(t.t, err)
	for _, m := range manifests {
		if m.SnapshotID() != s.ID || m.ManifestContent() != iceberg.ManifestContentData {
			continue
		}
		for _, e := range t.manifest(m) {
			if e.Status() != iceberg.EntryStatusADDED || e.SnapshotID() != s.ID {
				continue
			}
			columns := t.columns(e.DataFile())
			for position := range int(e.DataFile().Count()) {
				lines = append(lines, t.line(columns, t.schema(t.Current()).Fields(), position))
			}
		}
	}
	return lines
}
