package sqlwrite

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const appendStatement = "alter table t append from s"

// appendWith runs the statement, and calls before ahead of each write.
func (r *rig) appendWith(before func() error) error {
	session := r.session
	session.Admit = func(context.Context, arrow.RecordBatch) error { return before() }
	_, err := r.service.Run(r.ctx, Parse(appendStatement, true), session)
	return err
}

func TestAnAppendStoresEachRowOnceHoweverOftenItIsRepeated(t *testing.T) {
	for name, options := range map[string]protocol.Options{
		"log":        {},
		"buckets":    {Buckets: 3},
		"bucket key": {Buckets: 3, BucketKey: []string{"id"}},
		"partitions": {Buckets: 2, PartitionBy: []string{"id"}},
		"sums":       {Buckets: 2, PrimaryKey: []string{"id"}, Aggregates: map[string]string{"n": "sum"}},
	} {
		t.Run(name, func(t *testing.T) {
			withTables(t, func(t *testing.T, r *rig) {
				_, err := r.service.o.Tables.DDL.CreateTable(r.ctx, protocol.CreateTable{
					Name: "t", Schema: protocol.Schema{Schema: arrowtest.Schema("id int64, n int64")}, Options: options,
				})
				require.NoError(t, err)
				r.expect(
					"create table s (n int, id int)", ok,
					appendStatement, ok,
					"insert into s values (1, 1), (2, 2), (3, 3)", ok,
					appendStatement, ok,
					"insert into s values (4, 4), (5, 5)", ok,
				)
				var repeats sync.WaitGroup
				for range 3 {
					repeats.Go(func() { r.expect(appendStatement, ok) })
				}
				repeats.Wait()
				require.Equal(t, []string{"[1,1]", "[2,2]", "[3,3]", "[4,4]", "[5,5]"}, r.rows("default.t"))
			})
		})
	}
}

func TestAnAppendThatWasCutOffGoesOnWithTheOtherRows(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect("create table t (id int, note text)", ok, "create table s (id int, note text)", ok)
		const rows = 3
		for id := range rows {
			r.expect(fmt.Sprintf("insert into s values (%d, '%s')", id, strings.Repeat("x", appendedBytes/2)), ok)
		}
		writes := 0
		err := r.appendWith(func() error {
			writes++
			if writes > 1 {
				return errors.New("cut off")
			}
			return nil
		})
		require.ErrorContains(t, err, "repeating the statement stores only the others")
		require.Len(t, r.rows("default.t"), rows-1)
		r.expect(appendStatement, ok)
		require.True(t, strings.Join(r.rows("default.s"), "") == strings.Join(r.rows("default.t"), ""))
	})
}

func TestALateAppendChangesNothingOnceItsSourceIsDropped(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect("create table t (id int primary key, n int)", ok, "create table s (id int, n int)", ok, "insert into s values (1, 1)", ok)
		err := r.appendWith(func() error {
			r.expect("drop table s", ok, "create table s (id int, n int)", ok, "insert into t values (1, 2)", ok)
			return nil
		})
		require.Error(t, err)
		require.Equal(t, []string{"[1,2]"}, r.rows("default.t"))
	})
}

func TestAnAppendRefusesWhatItCouldNotRepeat(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect(
			"create table older (id int)", ok,
			"create table t (id int)", ok,
			"create table defaults (id int, n int default random())", ok,
			"create table narrower (id int)", ok,
			"alter table defaults append from narrower", "invalid",
			"create table keyed (id int primary key)", ok,
			"create table wider (id int, n int)", ok,
			"alter table t append from older", "invalid",
			"alter table t append from t", "invalid",
			"alter table t append from keyed", "invalid",
			"alter table t append from wider", "invalid",
			"alter table t append from absent", "not found",
			"alter table absent append from wider", "not found",
			"alter table if exists absent append from absent", ok,
			"alter table t append from wider now", "42601",
		)
	})
}

func TestAnAppendRefusesASourceThatARebuildHasMade(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect("create table t (id int)", ok, "create table s (id int)", ok, appendStatement, ok)
		source, err := r.node.Catalog.Table("default.s")
		require.NoError(t, err)
		var swap tablecatalog.Change
		swap.Set(source, source.Name, tablecatalog.Lifecycle{StagedMs: 1})
		require.NoError(t, r.node.Catalog.Commit(r.ctx, &swap))
		r.expect(appendStatement, "invalid")
	})
}
