package rebuild

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// stopsWith checks that a dry run and a rebuild find the same rows, and that the table stays as it was.
func (r *rig) stopsWith(shape protocol.Reshape, findings ...string) {
	r.t.Helper()
	before, id := r.rows(), r.table().ID
	check, err := r.service.Check(r.ctx, protocol.RebuildTable{Named: tableT, Reshape: shape})
	require.NoError(r.t, err)
	require.Equal(r.t, findings, check.Findings)
	r.start(shape)
	state := r.ended()
	require.Equal(r.t, protocol.RebuildStopped, state.State)
	require.Equal(r.t, findings, state.Findings)
	require.Equal(r.t, check.Reason, state.Reason)
	require.Equal(r.t, before, r.rows())
	require.Equal(r.t, id, r.table().ID)
	require.Equal(r.t, tablecatalog.Ordinary, r.table().Lifecycle.Phase)
	require.Equal(r.t, []string{"default.t"}, r.node.Catalog.Names(""))
	require.Len(r.t, r.keys(), 1)
}

func TestAValueThatWouldChangeStopsTheRebuild(t *testing.T) {
	const schema = "id int64, code string, x float64"
	run(t, schema, protocol.Options{PrimaryKey: []string{"id"}}, func(t *testing.T, r *rig) {
		r.write(schema, `[1,"7",1] [2,"007",2.5] [300,null,3]`)
		r.stopsWith(protocol.Reshape{Types: columns("code int32")}, `the row with id=2: column "code": the text "007" does not fit int32`)
		r.stopsWith(protocol.Reshape{PrimaryKey: []string{"id", "code"}}, `the row with id=300: column "code" is null, which it cannot be in the new table`)
		r.stopsWith(protocol.Reshape{Types: columns("id int8")}, `the row with id=300: column "id": the value 300 does not fit int8`)
		r.stopsWith(protocol.Reshape{Types: columns("x int64")}, `the row with id=2: column "x": the value 2.5 does not fit int64`)
		r.write(schema, `[2,"8",2.5]`)
		r.rebuild(protocol.Reshape{Types: columns("code int32, x string, id int16")})
		require.Equal(t, `[1,7,"1"] [2,8,"2.5"] [300,null,"3"]`, r.rows())
	})
}

func TestRowsThatWouldMergeStopTheRebuild(t *testing.T) {
	const schema = "id int64, email string"
	for want, options := range map[string]protocol.Options{
		`the row with id=3 and the row with id=99 both have email="a3"`:                             {PrimaryKey: []string{"id"}},
		`the row at offset 3 of bucket 0 and the row at offset 50 of bucket 0 both have email="a3"`: {},
	} {
		run(t, schema, options, func(t *testing.T, r *rig) {
			for id := range 50 {
				r.write(schema, fmt.Sprintf(`[%d,"a%[1]d"]`, id))
			}
			r.write(schema, `[99,"a3"]`)
			r.stopsWith(protocol.Reshape{PrimaryKey: []string{"email"}, Buckets: 3}, want)
		})
	}
}

func TestAShapeThatCannotBeBuiltIsRefusedAtOnce(t *testing.T) {
	run(t, "id int64, tags list<string>, v int64", protocol.Options{PrimaryKey: []string{"id"}, VersionColumn: "v", VersionedDeletes: true}, func(t *testing.T, r *rig) {
		for want, shape := range map[string]protocol.Reshape{
			`no column "nope"`:           {Rename: map[string]string{"nope": "x"}},
			`no column "ID" to give`:     {Types: columns("ID int32")},
			`part of the primary key`:    {Drop: []string{"id"}},
			`to int64; a rebuild conv`:   {Types: columns("tags int64")},
			`must be in the primary key`: {PartitionBy: []string{"v"}},
			`keeps having a primary key`: {PrimaryKey: []string{}},
			`versioned deletes keeps`:    {PrimaryKey: []string{"id", "v"}},
			`1 to 4096 buckets`:          {Buckets: 5000},
		} {
			_, err := r.service.Start(r.ctx, protocol.RebuildTable{Named: tableT, Reshape: shape})
			require.ErrorContains(t, err, want)
			require.Equal(t, tableservice.Invalid, tableservice.KindOf(err))
		}
		_, err := r.service.Start(r.ctx, protocol.RebuildTable{Named: tableT, KeepOldMs: 1000})
		require.ErrorContains(t, err, "at least 5 minutes")
		require.Empty(t, r.keys())
	})
}

func TestValuesMoveFromTheRestToTheColumnsThatFitThem(t *testing.T) {
	const schema = "id int64, user struct<name string>, n int64, tags list<int64>, _rest string"
	run(t, schema, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(schema, `[1,{"name":"Ana"},1,null,"{\"user\":{\"city\":\"Bergen\"},\"address\":{\"zip\":\"5003\"},\"other\":true}"]
			[2,null,2,[1,null],"{\"user\":{\"city\":\"Osaka\"},\"tags\":[1,\"x\"]}"]
			[3,{"name":"Cy"},3,[4],null]
			[4,null,4,null,"{\"n\":5,\"address\":{\"zip\":\"1\"}}"]
			[5,null,5,null,"not an object"]
			[6,null,6,null,"{\"address\":7}"]`)
		r.rebuild(protocol.Reshape{Types: columns("user struct<name string, city string>, tags list<string>"), Add: columns("address struct<zip string>")})
		require.Equal(t, []string{
			`[1,{"city":"Bergen","name":"Ana"},1,null,"{\"other\":true}",{"zip":"5003"}]`,
			`[2,{"city":"Osaka","name":null},2,["1","x"],null,null]`,
			`[3,{"city":null,"name":"Cy"},3,["4"],null,null]`,
			`[4,null,4,null,"{\"n\":5,\"address\":{\"zip\":\"1\"}}",null]`, // its column has another value
			`[5,null,5,null,"not an object",null]`,
			`[6,null,6,null,"{\"address\":7}",null]`,
		}, r.lines("t"))
	})
}

func TestAColumnThatIsRenamedToAnotherJoinsIt(t *testing.T) {
	const schema = "id int64, body string, content string"
	run(t, schema, keyedBy("id"), func(t *testing.T, r *rig) {
		shape := protocol.Reshape{Rename: map[string]string{"body": "content"}}
		r.write(schema, `[1,"old",null] [2,null,"new"] [3,"same","same"] [4,"a","b"]`)
		r.stopsWith(shape, `the row with id=4: columns "body" and "content" have different values`)
		r.delete("id int64", "[4]")
		require.Contains(t, r.rebuild(shape).Notes[0], "body and content")
		require.Equal(t, `[1,"old"] [2,"new"] [3,"same"]`, r.rows())
	})
}

func TestTheNewTableFollowsChangesOfColumnsAndOptions(t *testing.T) {
	for _, options := range []protocol.Options{{Buckets: 2}, keyedBy("id")} {
		run(t, "id int32, n int32, gone bool, s struct<a int32>", options, func(t *testing.T, r *rig) {
			r.write("id int32, n int32", "[1,1]")
			release := r.holdBack()
			r.start(protocol.Reshape{Types: columns("id int64")})
			r.pass(time.Second)
			staged := r.service.stagedOf(&record{Name: "default.t", Table: 1}).ID
			r.alter(protocol.Alteration{Add: columns("more string"), Widen: columns("n float64, s struct<a int64, b bool>"), RetentionMs: new(int64(1e9))})
			r.write("id int32, n float64, more string, s struct<a int64, b bool>", `[2,2.5,"x",{"a":3,"b":true}]`)
			r.alter(protocol.Alteration{Widen: columns("n string")})
			r.pass(time.Minute)
			require.Equal(t, staged, r.service.stagedOf(&record{Name: "default.t", Table: 1}).ID, "additions need no new beginning")

			r.alter(protocol.Alteration{Drop: []string{"gone"}, Rename: map[string]string{"s.a": "c"}})
			want := r.rows()
			release()
			r.done()
			require.Equal(t, want, r.rows())
			require.EqualValues(t, 1e9, r.table().Options.RetentionMs)
			require.Equal(t, []string{"id", "n", "s", "more"}, arrowcast.Names(r.table().Newest().Schema))
		})
	}
}

func TestVersionedDeletesStillHoldAfterARebuild(t *testing.T) {
	const schema = "id int32, v int64, name string not null"
	run(t, schema, protocol.Options{PrimaryKey: []string{"id"}, VersionColumn: "v", VersionedDeletes: true}, func(t *testing.T, r *rig) {
		r.write(schema, `[1,1,"1"] [2,1,"2"] [3,1,"3"]`)
		r.delete("id int32, v int64", "[1,5] [2,5] [9,5]")
		r.write(schema, `[2,6,"6"]`)
		release := r.holdBack()
		r.start(protocol.Reshape{Buckets: 3, Types: columns("name int32")})
		r.pass(time.Second)
		r.delete("id int32, v int64", "[3,5] [8,5]")
		release()
		r.done()
		r.write("id int32, v int64, name int32", "[1,4,0] [2,4,0] [3,4,0] [8,4,0] [9,4,0] [7,4,7]")
		require.Equal(t, "[2,6,6] [7,4,7]", r.rows())
	})
}

func TestVersionedDeletesThatTheChangelogLacksStillHoldAfterARebuild(t *testing.T) {
	const schema = "city string, id int32, v int64, name string not null"
	options := protocol.Options{PrimaryKey: []string{"city", "id"}, PartitionBy: []string{"city"}, VersionColumn: "v", VersionedDeletes: true}
	run(t, schema, options, func(t *testing.T, r *rig) {
		r.write(schema, `["a",-1,1,""] ["a",2,1,""] ["b",3,1,""]`)
		r.delete("city string, id int32, v int64", `["a",-1,5] ["b",3,5]`)
		_, err := r.tables.Purges.PurgeTable(t.Context(), protocol.Named{Name: r.table().Name})
		require.NoError(t, err)
		r.node.Pass(time.Minute) // which closes the buckets
		r.start(protocol.Reshape{Types: columns("id int64")})
		r.done()
		r.write("city string, id int64, v int64, name string", `["a",-1,4,""] ["b",3,4,""] ["b",4,4,""]`)
		require.Equal(t, `["a",2,1,""] ["b",4,4,""]`, r.rows())
	})
}

func TestATrimmedChangelogMakesTheCopyBeginAgain(t *testing.T) {
	const schema = "id int32"
	run(t, schema, protocol.Options{PrimaryKey: []string{"id"}, RetentionMs: 10_000}, func(t *testing.T, r *rig) {
		r.write(schema, "[1] [2]")
		release := r.holdBack()
		r.start(protocol.Reshape{Buckets: 2})
		r.pass(time.Second)
		r.stop()
		r.delete(schema, "[1]")
		r.node.Pass(time.Minute)
		release()
		r.startService()
		r.done()
		require.Equal(t, "[2]", r.rows())
		require.EqualValues(t, 3, r.table().ID)
	})
}

func TestRowsThatExpireBeforeTheyAreCopiedArePassedOver(t *testing.T) {
	const schema = "id int32"
	run(t, schema, protocol.Options{RetentionMs: 10_000}, func(t *testing.T, r *rig) {
		r.write(schema, "[1] [2]")
		r.node.Pass(time.Minute)
		r.write(schema, "[3]")
		require.EqualValues(t, 1, r.rebuild(protocol.Reshape{}).Done)
		require.Equal(t, "[3]", r.rows())
	})
}

// appendTo writes one batch as an idempotent writer.
func (r *rig) appendTo(table uint64, sequence int32, deletes bool, rows string) (result flightrpc.Appended, err error) {
	schema := arrowtest.Schema("id int32")
	command := flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &protocol.Bucket{Table: table}, WriterID: new(int64(1)), Delete: deletes}
	w, err := r.tables.Writes.OpenWriter(r.ctx, command, schema, tableservice.WriterOptions{Appended: func(a flightrpc.Appended) { result = a }})
	require.NoError(r.t, err)
	err = w.Write(r.ctx, tableservice.Input{Rows: arrowtest.Rows(r.t, schema, rows), Sequence: &sequence})
	require.NoError(r.t, w.Close())
	return result, err
}

func TestTheOldTableTellsAWriterWhichBatchesItHas(t *testing.T) {
	for _, options := range []protocol.Options{{}, {PrimaryKey: []string{"id"}}} {
		run(t, "id int32", options, func(t *testing.T, r *rig) {
			_, err := r.appendTo(1, 0, false, "[1]")
			require.NoError(t, err)
			var whileSealed error
			r.hooks.set(func(h *hooks) { h.sealed = func() { _, whileSealed = r.appendTo(1, 1, false, "[2]") } })
			r.rebuild(protocol.Reshape{Buckets: 2})
			require.Equal(t, tableservice.Unavailable, tableservice.KindOf(whileSealed))

			retried, err := r.appendTo(1, 0, false, "[1]")
			require.NoError(t, err)
			require.True(t, retried.Duplicated)
			_, err = r.appendTo(1, 1, options.PrimaryKey != nil, "[7]") // the delete of an absent key changes nothing
			require.True(t, strings.HasPrefix(err.Error(), protocol.TableReplaced), err)
			require.Equal(t, "[1]", r.rows())
		})
	}
}

type visitOutput func(tableservice.Batch)

func (visitOutput) Begin(*arrow.Schema) error { return nil }

func (v visitOutput) Send(b tableservice.Batch) error {
	v(b)
	return nil
}

func TestReadersOfTheOldTableAreToldAfterItsLastRow(t *testing.T) {
	run(t, "id int32", protocol.Options{PrimaryKey: []string{"id"}}, func(t *testing.T, r *rig) {
		r.write("id int32", "[1] [2]")
		lookup, err := r.tables.Lookups.OpenLookup(r.ctx, flightrpc.Lookup{Path: []string{"t"}})
		require.NoError(t, err)
		keys := arrowtest.Rows(t, arrowtest.Schema("id int32"), "[1]")
		require.NoError(t, lookup.MatchKeys(keys.Schema()))
		r.rebuild(protocol.Reshape{})

		var rows int64
		err = r.tables.Scans.Scan(r.ctx, flightrpc.Scan{Op: flightrpc.OpTail, Bucket: protocol.Bucket{Table: 1}}, visitOutput(func(b tableservice.Batch) { rows += b.Rows }))
		require.ErrorContains(t, err, "offsets begin again")
		require.EqualValues(t, 2, rows)
		_, err = lookup.Find(r.ctx, keys, 0)
		require.ErrorIs(t, err, tableservice.ErrSchemaChanged)
	})
}

func TestAPauseThatCannotEndInTheSwapLetsWritesGoOn(t *testing.T) {
	run(t, "id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		r.hooks.set(func(h *hooks) { h.unsettled = tableservice.Errorf(tableservice.Aborted, "an ingestion is not ready") })
		r.start(protocol.Reshape{Buckets: 2})
		for id := range 5 {
			r.write("id int32", fmt.Sprintf("[%d]", id))
			r.pass(time.Second)
		}
		require.Equal(t, "an ingestion is not ready", r.state().Reason)
		r.hooks.set(func(h *hooks) { h.unsettled = nil })
		r.done()
		require.Equal(t, "[0] [1] [2] [3] [4]", r.rows())
	})
}

func TestATableWithTheOldOnesNameHoldsUpTheSwapWithoutPauses(t *testing.T) {
	run(t, "id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		release := r.holdBack()
		r.start(protocol.Reshape{})
		require.NoError(t, r.tryPut(flightrpc.Put{Path: []string{"t__old_1"}}, "id int32", "[1]"))
		r.pass(time.Second)
		release()
		var pauses atomic.Int32
		r.hooks.set(func(h *hooks) { h.sealed = func() { pauses.Add(1) } })
		r.pass(time.Minute)
		require.Contains(t, r.state().Reason, "rename that table")
		require.Zero(t, pauses.Load())

		_, err := r.tables.DDL.RenameTable(r.ctx, flightrpc.RenameTable{Name: "t__old_1", To: "mine"})
		require.NoError(t, err)
		r.done()
		require.Equal(t, []string{"[1]"}, r.lines("mine"))
	})
}

func TestTheSameRequestFromSeveralCallersStartsOneRebuild(t *testing.T) {
	run(t, "id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		r.holdBack()
		var calls errgroup.Group
		for range 8 {
			calls.Go(func() error {
				_, err := r.service.Start(r.ctx, protocol.RebuildTable{Named: tableT})
				return err
			})
		}
		require.NoError(t, calls.Wait())
		require.Equal(t, []string{"default.t", "default.t__new_1"}, r.node.Catalog.Names(""))
	})
}

func TestAConflictIsReportedWithoutKeysOfTheMetadata(t *testing.T) {
	run(t, "id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		r.hooks.set(func(h *hooks) {
			h.unsettled = fmt.Errorf(`%w: the key "tables/options/1" was changed`, meta.ConfigConflict)
		})
		r.start(protocol.Reshape{})
		r.pass(time.Second)
		require.Equal(t, "the table was changed at the same time, so the last step is repeated", r.state().Reason)
	})
}

func TestACancelInThePauseLeavesTheTableAsItWas(t *testing.T) {
	run(t, "id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		r.write("id int32", "[1]")
		var cancelled error
		r.hooks.set(func(h *hooks) {
			h.sealed = func() { _, cancelled = r.service.Cancel(r.ctx, flightrpc.OnRebuild{Named: tableT}) }
		})
		r.start(protocol.Reshape{Buckets: 2})
		require.Equal(t, Cancelled, r.ended().Reason)
		r.write("id int32", "[2]")
		require.Equal(t, []string{"tables/rebuilds/1"}, r.keys())
		require.NoError(t, cancelled)
		require.Equal(t, "[1] [2]", r.rows())
		require.Equal(t, []string{"default.t"}, r.node.Catalog.Names(""))
		_, err := r.service.Cancel(r.ctx, flightrpc.OnRebuild{Named: tableT})
		require.ErrorContains(t, err, "stopped already")
	})
}

func TestWhatWouldMakeTheCopyWrongIsRefusedWhileItRuns(t *testing.T) {
	run(t, "day int32", protocol.Options{PartitionBy: []string{"day"}}, func(t *testing.T, r *rig) {
		r.write("day int32", "[1]")
		r.holdBack()
		r.start(protocol.Reshape{})
		r.start(protocol.Reshape{}) // a repeated request gets the running rebuild
		_, trimErr := r.tables.Buckets.Trim(r.ctx, flightrpc.Trim{Bucket: protocol.Bucket{Table: 1, Partition: new(int64(0))}, Offset: 1})
		_, renameErr := r.tables.DDL.RenameTable(r.ctx, flightrpc.RenameTable{Named: tableT, To: "u"})
		_, secondErr := r.service.Start(r.ctx, protocol.RebuildTable{Named: tableT, Buckets: 2})
		for _, err := range []error{trimErr, renameErr, secondErr, r.tables.DDL.DropPartition(r.ctx, flightrpc.NamedPartition{Named: tableT, Key: "day=1"})} {
			require.ErrorContains(t, err, "is being rebuilt")
		}
		require.ErrorContains(t, r.tryPut(flightrpc.Put{Path: []string{"t__new_1"}}, "day int32", "[2]"), "is filled by a rebuild")
		_, alterErr := r.tables.DDL.AlterForClient(r.ctx, flightrpc.AlterTable{Name: "t__new_1", Buckets: 2})
		require.ErrorContains(t, alterErr, "is filled by a rebuild")

		require.NoError(t, r.tables.DDL.DropTable(r.ctx, tableT))
		require.Empty(t, r.node.Catalog.Names(""))
		require.Empty(t, r.keys())
	})
}

func TestTheOldTableIsReadableUntilItExpires(t *testing.T) {
	run(t, "id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		r.write("id int32", "[1]")
		old := r.rebuild(protocol.Reshape{}).OldTable
		require.Equal(t, "default.t__old_1", old)
		r.write("id int32", "[2]")
		r.node.Jump(23 * time.Hour)
		r.pass(2 * time.Minute)
		require.Equal(t, []string{"[1]"}, r.lines(old))
		require.Error(t, r.tryPut(flightrpc.Put{Path: []string{old}}, "id int32", "[3]"))
		r.node.Jump(2 * time.Hour)
		r.pass(2 * time.Minute)
		require.Equal(t, []string{"default.t"}, r.node.Catalog.Names(""))
		require.Empty(t, r.keys())
		require.Equal(t, "[1] [2]", r.rows())
	})
}

// as returns the context of a user who has all rights on the database but those denied on a table.
func (r *rig) as(table string, denied ...auth.Operation) context.Context {
	user, kind := auth.User("u"), auth.Topic("").Type
	acls := []auth.ACL{{Type: kind, Name: "default.", Pattern: auth.Prefixed, Principal: user, Host: auth.Wildcard, Operation: auth.All, Permission: auth.Allow}}
	for _, operation := range denied {
		acls = append(acls, auth.ACL{Type: kind, Name: table, Pattern: auth.Literal, Principal: user, Host: auth.Wildcard, Operation: operation, Permission: auth.Deny})
	}
	index := auth.NewIndex(acls)
	return auth.NewContext(r.ctx, &auth.Session{Principal: user, Authorizer: &auth.Authorizer{
		ACLs: func() *auth.Index { return index }, IsSuper: func(string) bool { return false }, Denied: func(*auth.Session, *auth.DeniedError) {},
	}})
}

func TestNoOtherNameShowsRowsToThoseWhoMayNotReadTheTable(t *testing.T) {
	run(t, "id int32, secret string", keyedBy("id"), func(t *testing.T, r *rig) {
		r.write("id int32, secret string", `[1,"x"]`)
		isDenied := func(_ any, err error) { require.Equal(t, tableservice.Denied, tableservice.KindOf(err), err) }
		for _, operation := range []auth.Operation{auth.Read, auth.Write, auth.Alter} {
			isDenied(r.service.Start(r.as("default.t", operation), protocol.RebuildTable{Named: tableT}))
			isDenied(r.service.Check(r.as("default.t", operation), protocol.RebuildTable{Named: tableT}))
		}
		noReader := r.as("default.t", auth.Read)
		r.start(protocol.Reshape{Types: columns("secret int32")})
		require.NotEmpty(t, r.ended().Findings)
		shown, err := r.service.Describe(noReader, flightrpc.OnRebuild{Named: tableT})
		require.NoError(t, err)
		require.Empty(t, shown.Findings)

		release := r.holdBack()
		r.start(protocol.Reshape{})
		isDenied(r.tables.Plans.Count(noReader, "t__new_1", flightrpc.Selection{}))
		isDenied(r.service.Cancel(r.as("default.t", auth.Alter), flightrpc.OnRebuild{Named: tableT}))
		release()
		r.done()
		isDenied(r.tables.Plans.Count(noReader, "t__old_1", flightrpc.Selection{}))
		isDenied(nil, r.tables.Scans.Scan(noReader, flightrpc.Scan{Op: flightrpc.OpScan, Bucket: protocol.Bucket{Table: 1}}, nil))
		isDenied(r.tables.DDL.RenameTable(noReader, flightrpc.RenameTable{Named: tableT, To: "mine"}))
		isDenied(r.service.DrainWrites(noReader, flightrpc.OnTableID{Table: 1}))
		isDenied(r.tables.Buckets.SealBucket(noReader, flightrpc.SealBucket{Bucket: protocol.Bucket{Table: 1}}))

		_, err = r.tables.DDL.RenameTable(r.ctx, flightrpc.RenameTable{Named: tableT, To: "u"})
		require.NoError(t, err)
		isDenied(r.tables.Plans.Count(r.as("default.u", auth.Read), "t__old_1", flightrpc.Selection{}))
		isDenied(r.tables.Plans.Count(noReader, "t__old_1", flightrpc.Selection{}))
		_, err = r.tables.Plans.Count(r.as("default.other", auth.Read), "t__old_1", flightrpc.Selection{})
		require.NoError(t, err)
	})
}

func TestTheWritersOfAnOldLogAreFoundAfterItsFirstColumnWasDropped(t *testing.T) {
	run(t, "ssn string, id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		r.write("ssn string, id int32", `["secret",1]`)
		old, err := r.node.Catalog.Table(r.rebuild(protocol.Reshape{Drop: []string{"ssn"}}).OldTable)
		require.NoError(t, err)
		batches := 0
		require.NoError(t, r.service.EachBatch(r.ctx, old, func(protocol.Batch) { batches++ }))
		require.Equal(t, 1, batches)
	})
}

func TestPublishingATableDoesNotPublishItsOldTable(t *testing.T) {
	run(t, "id int32, ssn string", keyedBy("id"), func(t *testing.T, r *rig) {
		r.write("id int32, ssn string", `[1,"secret"]`)
		old := r.rebuild(protocol.Reshape{Drop: []string{"ssn"}}).OldTable
		_, err := r.node.Catalog.Create(r.ctx, "public", arrowtest.Schema("id int32"), keyedBy("id"))
		require.NoError(t, err)
		require.NoError(t, r.tables.DDL.SwapTables(r.ctx, flightrpc.RenameTable{Named: tableT, To: "public"}))

		analyst := r.as("default.t", auth.All)
		listed, err := r.tables.Catalog.ListTables(analyst, flightrpc.ListTables{})
		require.NoError(t, err)
		require.Equal(t, []string{"default.public"}, listed.Names)
		_, err = r.tables.Plans.Count(analyst, old, flightrpc.Selection{})
		require.Equal(t, tableservice.Denied, tableservice.KindOf(err), err)
		err = r.tables.Scans.Scan(analyst, flightrpc.Scan{Op: flightrpc.OpScan, Bucket: protocol.Bucket{Table: 1}}, nil)
		require.Equal(t, tableservice.Denied, tableservice.KindOf(err), err)

		counted, err := r.tables.Plans.Count(r.ctx, old, flightrpc.Selection{})
		require.NoError(t, err)
		require.EqualValues(t, 1, counted.Rows)
		r.node.Jump(25 * time.Hour)
		r.pass(2 * time.Minute)
		require.Equal(t, []string{"default.public", "default.t"}, r.node.Catalog.Names(""))
	})
}

func TestAWriterWithoutRightsIsToldWhichItNeeds(t *testing.T) {
	run(t, "id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		_, err := r.tables.Writes.InitWriter(r.as(auth.Wildcard, auth.Write))
		require.Equal(t, tableservice.Denied, tableservice.KindOf(err))
		require.ErrorContains(t, err, "the right Write on its table")
	})
}

func TestTablesExchangeTheirNames(t *testing.T) {
	run(t, "id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		r.write("id int32", "[1]")
		require.NoError(t, r.tryPut(flightrpc.Put{Path: []string{"u"}}, "id int32", "[2]"))
		swap := flightrpc.RenameTable{Named: tableT, To: "u", TableID: 1}
		require.NoError(t, r.tables.DDL.SwapTables(r.ctx, swap))
		require.Equal(t, tableservice.Aborted, tableservice.KindOf(r.tables.DDL.SwapTables(r.ctx, swap)), "a repeated call")
		require.Equal(t, "[2]", r.rows())
		for to, kind := range map[string]tableservice.Kind{"u": tableservice.Exists, "t": tableservice.Invalid, "kafka.t": tableservice.Invalid, "a b": tableservice.Invalid} {
			_, err := r.tables.DDL.RenameTable(r.ctx, flightrpc.RenameTable{Named: tableT, To: to})
			require.Equal(t, kind, tableservice.KindOf(err), to)
		}
		_, err := r.tables.DDL.RenameTable(r.ctx, flightrpc.RenameTable{Named: tableT, To: "other.t"})
		require.NoError(t, err)
		require.Equal(t, []string{"default.u", "other.t"}, r.node.Catalog.Names(""))
	})
}
