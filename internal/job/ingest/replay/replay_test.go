package replay

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// withAndWithoutTally runs a test with replays of this release, and with those that release 0.4.0 began.
func withAndWithoutTally(t *testing.T, test func(*rig)) {
	for _, isUntallied := range []bool{false, true} {
		withRig(t, keyed, func(r *rig) {
			r.isUntallied = isUntallied
			test(r)
		})
	}
}

func TestARecordThatTheProgressHasNotPassedIsLeftForTheNextReplay(t *testing.T) {
	withAndWithoutTally(t, func(r *rig) {
		e := r.produce(0, event{key: 7, width: 1})
		r.width = 1
		r.progress[0] = 0
		for range 2 {
			require.Equal(r.t, protocol.IngestionReplay{Kept: 1}, r.replay())
			text := "left for the next replay, as the ingestion was still reading it; its last reason: too wide"
			require.Equal(r.t, reason.Reason{Code: reason.StillReading, Text: text}, r.kept(r.state.Run)[e])
			require.Empty(r.t, r.rows())
		}
		r.progress[0] = 1
		require.Equal(r.t, protocol.IngestionReplay{Moved: 1}, r.replay())
		require.Equal(r.t, map[int64]int64{7: e.id}, r.rows())
	})
}

func TestWrittenSinceStaysFinalWhenTheWriteNoLongerShows(t *testing.T) {
	withAndWithoutTally(t, func(r *rig) {
		e := r.produce(0, event{key: 7, width: 1})
		r.overwrite(event{key: 7})
		r.width = 1
		for range 2 {
			require.Equal(r.t, protocol.IngestionReplay{Kept: 1, Superseded: 1}, r.replay())
			require.Equal(r.t, reason.ForWrittenSince(), r.kept(r.state.Run)[e])
			require.Equal(r.t, map[int64]int64{7: e.id + 1}, r.rows())
			r.sources = append(r.sources, 0) // the other writer's changes now pass for the ingestion's own
		}
	})
}

func TestAWriteAfterARejectionIsNewerAlthoughTheProducersClockRanAhead(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		r.overwrite(event{key: 8})
		r.node.Jump(2 * time.Hour)
		replaced := r.produce(0, event{key: 7, width: 2, leadMs: 1000})
		newer := r.produce(0, event{key: 8, width: 2, leadMs: 1000})
		r.overwrite(event{key: 7})
		r.node.Jump(2 * time.Second)
		r.width = 2
		r.replay()
		require.Equal(r.t, map[int64]int64{7: newer.id + 1, 8: newer.id}, r.rows())
		require.Equal(r.t, reason.ForWrittenSince(), r.kept(r.state.Run)[replaced])
	})
}

func TestAWriteShortlyBeforeARejectionStaysIfTheProducersClockRanAhead(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		r.overwrite(event{key: 7})
		r.overwrite(event{key: 8})
		unordered := r.produce(0, event{key: 7, width: 2, leadMs: 3000})
		newer := r.produce(0, event{key: 8, width: 2})
		r.node.Jump(5 * time.Second)
		r.width = 2
		r.replay()
		require.Equal(r.t, map[int64]int64{7: 0, 8: newer.id}, r.rows())
		require.Equal(r.t, reason.OrderUnknown, r.kept(r.state.Run)[unordered].Code)
	})
}

func TestARecordThatABucketIgnoresForAnExpiryStaysForTheNextReplay(t *testing.T) {
	h := newHistory(lastWins, nil, func(int32) int64 { return 1 }, 100)
	row := Row{Record: convert.Record{Timestamp: 50}}
	h.addCandidate(&row.Record, []change{{key: "k"}})
	h.sawRecord(&row.Record, storedKeys{})
	h.sawExpiry("k", 100)
	result, why := h.settle(&row)
	require.Equal(t, kept, result)
	require.False(t, why.Code.IsFinal())
	require.False(t, why.Code.IsSuperseded())
}

func TestATimestampIsNotTrustedOnceItsRejectionIsGone(t *testing.T) {
	const producedMs = 10 * maxClockLeadMs
	for writtenMs, want := range map[int64]reason.Code{producedMs - 3000: reason.OrderUnknown, producedMs - maxClockLeadMs - 1: ""} {
		h := newHistory(lastWins, nil, func(int32) int64 { return 1 }, 2*producedMs)
		row := Row{Record: convert.Record{Timestamp: producedMs}}
		changed := change{key: "k"}
		h.addCandidate(&row.Record, []change{changed})
		h.correctTimes()
		require.EqualValues(t, producedMs-maxClockLeadMs, h.oldestMs)
		h.sawRecord(&row.Record, storedKeys{})
		h.sawWrite(changed, writtenMs)
		why, _ := h.decide(&row)
		require.Equal(t, want, why.Code)
	}
}

func TestARecordWithoutAUsableTimestampReplacesOnlyWritesFromLongBeforeItsRejection(t *testing.T) {
	for name, e := range map[string]event{"future": {width: 2, leadMs: 1e9}, "none": {width: 2, lacksTimestamp: true}} {
		t.Run(name, func(t *testing.T) {
			withRig(t, keyed, func(r *rig) {
				r.overwrite(event{key: 8})
				r.node.Jump(2 * time.Hour)
				r.produce(1, event{key: 9})
				var rejected []*event
				for _, e.key = range []int64{7, 8, 9} {
					rejected = append(rejected, r.produce(0, e))
				}
				r.overwrite(event{key: 7})
				r.replay()
				r.width = 2
				r.replay()
				require.Equal(r.t, map[int64]int64{7: rejected[2].id + 1, 8: rejected[1].id, 9: 1}, r.rows())
				kept := r.kept(r.state.Run)
				require.Equal(r.t, reason.WrittenSince, kept[rejected[0]].Code)
				require.Equal(r.t, reason.OrderUnknown, kept[rejected[2]].Code)
			})
		})
	}
}

func TestTheErrorsTableShowsWhenARecordEnteredAndLeftEachRun(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		e := r.produce(0, event{key: 7, width: 1, leadMs: 1000})
		r.replay()
		deletes := map[bool]int{}
		require.NoError(r.t, r.errors.rejections(r.ctx, func(seen rejection) {
			require.Equal(r.t, e.record.Timestamp, seen.timestamp)
			require.Less(r.t, seen.commitMs, seen.timestamp)
			deletes[seen.isDelete]++
		}))
		require.Equal(r.t, map[bool]int{false: 2, true: 1}, deletes)
	})
}

func TestAReplaysOwnRejectionDoesNotStandForAFirstOneThatIsGone(t *testing.T) {
	h := newHistory(lastWins, nil, func(int32) int64 { return 1 }, 100)
	row := Row{Record: convert.Record{Timestamp: 1000}}
	changed := change{key: "k"}
	h.addCandidate(&row.Record, []change{changed})
	h.sawRejection(rejection{timestamp: 1000, commitMs: 50})
	h.sawRejection(rejection{timestamp: 1000, commitMs: 51, isDelete: true})
	h.correctTimes()
	h.sawRecord(&row.Record, storedKeys{})
	h.sawWrite(changed, 20)
	why, _ := h.decide(&row)
	require.Equal(t, reason.OrderUnknown, why.Code)
}

func TestALaterRecordOfAnotherPartitionKeepsOutARecordWhoseClockRanAhead(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		replaced := r.produce(0, event{key: 7, width: 1, leadMs: 1000})
		later := r.produce(1, event{key: 7})
		r.node.Jump(2 * time.Second)
		r.width = 1
		r.replay()
		require.Equal(r.t, map[int64]int64{7: later.id}, r.rows())
		require.Equal(r.t, reason.OrderUnknown, r.kept(r.state.Run)[replaced].Code)
	})
}

func TestABatchOfAnEarlierReleaseKeepsOutARecordWhoseClockRanAhead(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		replaced := r.produce(0, event{key: 7, isHeld: true, leadMs: 1000})
		later := r.produce(0, event{key: 7, value: `{"k":8}`, leadMs: 1000})
		r.node.Jump(2 * time.Second) // as if the errors table's changelog no longer had the first rejection
		require.NoError(r.t, r.Reject(r.ctx, []convert.Record{*replaced.record}, []convert.Failure{{Err: errTooWide}}))
		r.unrecordedUntilMs = r.node.Now().UnixMilli()
		r.replay()
		require.Equal(r.t, map[int64]int64{7: later.id}, r.rows())
		require.Equal(r.t, reason.OrderUnknown, r.kept(r.state.Run)[replaced].Code)
	})
}

func TestALaterErrorOfAnotherSweepDoesNotSupersedeAnEarlierOne(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		first := r.produce(0, event{key: 7, width: 1})
		r.produce(0, event{key: 7, width: 2})
		r.produce(1, event{key: 7, width: 2})
		r.sweepRows = 1
		r.width = 1
		require.Equal(t, protocol.IngestionReplay{Moved: 1, Kept: 2}, r.replay())
		require.Equal(t, map[int64]int64{7: first.id}, r.rows())
	})
}

func TestRecordsThatChangeNoRowAreNotCountedAsMoved(t *testing.T) {
	withRig(t, protocol.Options{PrimaryKey: []string{"k"}, VersionColumn: "id", Buckets: 1}, func(r *rig) {
		r.produce(0, event{key: 1, width: 1})
		r.produce(0, event{key: 1})
		r.produce(0, event{key: 2, width: 1, deletes: true})
		r.produce(0, event{key: 3, width: 1})
		r.width = 1
		require.Equal(t, protocol.IngestionReplay{Moved: 1, Skipped: 2}, r.replay())
	})
}

func TestErrorsThatAreDeletedDuringAReplayAreNotCountedAsMoved(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		r.produce(0, event{key: 1, width: 1})
		r.width = 1
		r.begin()
		require.NoError(t, r.attempt(r.ctx))
		require.NoError(t, r.errors.DeleteRun(r.ctx, r.state.From))
		require.NoError(t, r.attempt(r.ctx))
		require.Equal(t, &protocol.IngestionReplay{}, r.state.Describe())
	})
}

func TestAnErrorsTableOfAnEarlierReleaseGainsCodes(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		hasColumn := func() bool {
			table, err := r.node.Catalog.Table("t_errors")
			require.NoError(t, err)
			return table.Newest().Schema.HasField(codeColumn)
		}
		old := r.produce(0, event{key: 1, width: 1})
		current, err := r.node.Catalog.Table("t_errors")
		require.NoError(t, err)
		require.NoError(t, r.node.Catalog.Drop(r.ctx, current))
		texts := withoutCode(r.errors.encode(r.state.Run, []Row{{Record: *old.record, Reason: reason.Newf(reason.DoesNotFit, "too wide")}}))
		_, err = r.node.Catalog.Create(r.ctx, "t_errors", texts.Schema(), protocol.Options{PrimaryKey: primaryKey, Merge: protocol.MergeFirst})
		require.NoError(t, err)
		require.NoError(t, r.errors.put(r.ctx, "t_errors", flightrpc.Put{}, texts))
		require.False(t, hasColumn())
		coded := r.produce(0, event{key: 2})
		unknown := reason.Newf(reason.UnknownValue, "in any words")
		require.NoError(t, r.errors.Write(r.ctx, r.state.Run, []Row{{Record: *coded.record, Reason: unknown}}))
		require.True(t, hasColumn())
		require.Equal(t, map[*event]reason.Reason{old: {Code: reason.DoesNotFit, Text: "too wide"}, coded: unknown}, r.kept(r.state.Run))

		// A user's change of the table stops neither writes nor replays.
		drop := flightrpc.AlterTable{Name: "t_errors", Drop: []string{codeColumn}}
		_, err = r.errors.Tables.DDL.AlterTable(r.ctx, drop)
		require.NoError(t, err)
		r.produce(0, event{key: 3, width: 2})
		r.width = 1
		require.EqualValues(t, 1, r.replay().Kept)
	})
}

func TestAConditionalWriteNeedsASourceAndAPrimaryKey(t *testing.T) {
	for _, options := range []protocol.Options{keyed, {Buckets: 1}} {
		withRig(t, options, func(r *rig) {
			e := r.produce(0, event{key: 1, width: 1})
			w, err := r.errors.Tables.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppend, Bucket: new(r.bucket())}, rowSchema, tableservice.WriterOptions{})
			require.NoError(t, err)
			refusals := []error{w.Write(r.ctx, tableservice.Input{Rows: r.rowsOf([]*event{e}), UnchangedSince: new(int64)})}
			_ = w.Close() // it may repeat the refusal
			if !r.table.Keyed() {
				refusals = append(refusals, r.append(r.ctx, ingestionSource, []*event{e}, new(int64)))
			}
			for _, err := range refusals {
				require.Equal(t, tableservice.Invalid, tableservice.KindOf(err))
				require.ErrorContains(t, err, "unchanged_since needs a source and a primary key")
			}
			state, err := r.errors.Tables.Buckets.BucketState(r.ctx, r.bucket())
			require.NoError(t, err)
			require.Zero(t, state.HighWatermark)
		})
	}
}

func TestARecordThatWasStoredUnderOtherSettingsIsNotReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		later    event
		keyPaths []string
		want     reason.Code
	}{
		"it gives no key now":        {event{key: 7, value: `{"old":7}`}, []string{"new", "old"}, reason.NewerRecord},
		"it gives another key now":   {event{key: 7, value: `{"old":7,"new":8}`}, []string{"new", "old"}, reason.OrderUnknown},
		"it has deleted no row":      {event{key: 7, value: `{"old":7}`, deletes: true}, []string{"new", "old"}, reason.NewerRecord},
		"its settings are not known": {event{key: 7, value: `{"old":7}`}, []string{"new"}, reason.OrderUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, keyed, func(r *rig) {
				r.produce(0, event{key: 9, value: `{"old":9}`})
				replaced := r.produce(0, event{key: 7, value: `{"new":7}`, width: 1})
				other := r.produce(0, event{key: 9, value: `{"new":9}`, width: 1})
				r.produce(0, c.later)
				want := r.rows()
				want[9] = other.id
				r.width = 1
				r.keyPaths = c.keyPaths
				require.EqualValues(r.t, 1, r.replay().Moved)
				require.Equal(r.t, want, r.rows())
				require.Equal(r.t, c.want, r.kept(r.state.Run)[replaced].Code)
			})
		})
	}
}

// Release 0.11.0 has stored batches with the key in "old". The settings that take it from "new" are the only known ones.
func TestARecordThatWasStoredUnderUnrecordedSettingsIsNotReplaced(t *testing.T) {
	for name, firstKey := range map[string]int64{"another key": 7, "swapped keys": 8} {
		t.Run(name, func(t *testing.T) {
			withRig(t, keyed, func(r *rig) {
				r.produce(0, event{key: 9, value: `{"old":9,"new":9}`})
				first := r.produce(0, event{key: firstKey, value: fmt.Sprintf(`{"old":%d,"new":7}`, firstKey), isHeld: true})
				replaced := r.produce(0, event{key: 7, value: `{"new":7}`, width: 1})
				other := r.produce(0, event{key: 9, value: `{"new":9}`, width: 1})
				later := r.produce(0, event{key: 7, value: `{"old":7,"new":8}`, isHeld: true})
				require.NoError(r.t, r.append(r.ctx, ingestionSource, []*event{first, later}, nil))
				r.unrecordedUntilMs = r.node.Now().UnixMilli() + 1
				r.width = 1
				r.keyPaths = []string{"new"}
				r.replay()
				require.Subset(r.t, r.rows(), map[int64]int64{7: later.id, 9: other.id})
				require.Equal(r.t, reason.OrderUnknown, r.kept(r.state.Run)[replaced].Code)
			})
		})
	}
}

func TestARecordFromBeforeADeleteUnderUnrecordedSettingsStaysAlthoughUpsertsCommute(t *testing.T) {
	withRig(t, protocol.Options{PrimaryKey: []string{"k"}, VersionColumn: "id", Buckets: 1}, func(r *rig) {
		r.produce(0, event{key: 7})
		deleted := r.produce(0, event{key: 7, width: 1})
		r.produce(0, event{key: 7, deletes: true, value: `{"k":8}`})
		r.produce(0, event{key: 7, value: `{"k":8}`})
		r.unrecordedUntilMs = r.node.Now().UnixMilli() + 1
		r.width = 1
		r.replay()
		require.Equal(r.t, reason.OrderUnknown, r.kept(r.state.Run)[deleted].Code)
	})
}

func TestABacklogThatAnEarlierReleaseStoredLateKeepsOutOnlyOlderRecords(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		older := r.produce(1, event{key: 1, isHeld: true})
		newer := r.produce(0, event{key: 1, width: 1})
		replaced := r.produce(0, event{key: 2, width: 1})
		later := r.produce(1, event{key: 2, value: `{"k":3}`, isHeld: true})
		for _, e := range []*event{older, later} {
			require.NoError(r.t, r.append(r.ctx, ingestionSource, []*event{e}, nil))
		}
		r.unrecordedUntilMs = r.node.Now().UnixMilli() + 1
		r.width = 1
		r.replay()
		require.Equal(r.t, map[int64]int64{1: newer.id, 2: later.id}, r.rows())
		require.Equal(r.t, reason.OrderUnknown, r.kept(r.state.Run)[replaced].Code)
	})
}

func TestARecordFromBeforeForgottenSettingsStays(t *testing.T) {
	withRig(t, keyed, func(r *rig) {
		before := r.produce(0, event{key: 1, width: 1})
		r.forgottenUntilMs = r.node.Now().UnixMilli()
		after := r.produce(0, event{key: 2, width: 1})
		r.width = 1
		r.replay()
		require.Equal(r.t, map[int64]int64{2: after.id}, r.rows())
		require.Equal(r.t, reason.OrderUnknown, r.kept(r.state.Run)[before].Code)
	})
}

func TestTheLastPositionInARangeIsFound(t *testing.T) {
	set := positionSet{}
	offsets := []int64{3, 63, 64, 130}
	for _, offset := range offsets {
		set.add(Position{Offset: offset})
	}
	for last := range int64(200) {
		for first := range last + 1 {
			want := int64(-1)
			for _, offset := range offsets {
				if first <= offset && offset <= last {
					want = offset
				}
			}
			at, exists := set.lastIn(protocol.SourceRange{First: first, Last: last})
			require.Equal(t, want >= 0, exists)
			require.True(t, !exists || at.Offset == want)
		}
	}
}
