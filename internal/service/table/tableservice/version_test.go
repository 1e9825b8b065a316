package tableservice

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *rig) find() FoundTables {
	found, err := r.Plans.FindTables(r.ctx, FindTables{Names: []string{"t"}, SmallRows: 1})
	require.NoError(r.t, err)
	return found
}

func (r *rig) rename(from, to string) {
	table, err := r.node.Catalog.Table(from)
	require.NoError(r.t, err)
	require.NoError(r.t, r.node.Catalog.Rename(r.ctx, map[*tablecatalog.Table]string{table: to}))
}

// A query that ran between a change and its undoing may have read other rows.
func TestAFingerprintOutlastsIdleTimeButNoChangeThatWasUndone(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			w := r.tableWriter()
			r.write(w, "[1,1] [1,2]")
			outlasts := func(event func()) bool {
				before := r.find().Fingerprint
				require.NotEmpty(t, before)
				event()
				return r.Plans.AreUnchanged(r.ctx, []string{"t"}, before)
			}
			require.False(t, outlasts(func() { r.write(w, "[1,3]") }))
			require.False(t, outlasts(func() {
				r.write(w, "[2,1]")
				r.drop("day=2")
			}))
			require.False(t, outlasts(func() {
				r.rename("t", "u")
				r.rename("u", "t")
			}))
			require.True(t, outlasts(func() { r.node.Pass(10 * time.Minute) }))
		})
	}
}

func TestATableHasNoFingerprintWhileItsRowsLackDurableChanges(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day"}}, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1]")
		bucket := r.firstBucket()
		ahead := &bucketSource{state: protocol.BucketState{HighWatermark: 3}}
		require.EqualValues(t, 2, r.Buckets.stateWithUsage(bucket, ahead).Unapplied)

		found := r.find()
		require.NotEmpty(t, found.Fingerprint)
		found.Described[0].version.isApplying = true
		require.Empty(t, r.Plans.fingerprint(found))
	})
}
