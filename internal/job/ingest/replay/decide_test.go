package replay

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
)

func TestWhyARecordStays(t *testing.T) {
	const stored = reason.Code("")
	inPartition := func(partition int32, offset, timeMs int64) keyChanges {
		return keyChanges{records: []recordChange{{Partition: partition, Offset: offset, timeMs: timeMs}}}
	}
	// Each case changes the record at offset 10 of partition 0, produced at 100, about whose key nothing else is known.
	for name, c := range map[string]struct {
		change func(*facts)
		want   reason.Code
	}{
		"nothing came later":                      {func(*facts) {}, stored},
		"it was superseded once":                  {func(f *facts) { f.last.Code = reason.NewerRecord }, stored},
		"it was left by the last replay":          {func(f *facts) { f.last.Code = reason.StillReading }, stored},
		"its reason is of a later release":        {func(f *facts) { f.last.Code = "other" }, stored},
		"a write that no longer shows":            {func(f *facts) { f.last = reason.ForWrittenSince() }, reason.WrittenSince},
		"some of its rows are stored":             {func(f *facts) { f.last, f.order = reason.ForPartlyStored("x"), anyOrder }, reason.PartlyStored},
		"the progress has not passed it":          {func(f *facts) { f.nextOffset, f.order = 10, anyOrder }, reason.StillReading},
		"a final reason beyond the progress":      {func(f *facts) { f.nextOffset, f.last.Code = 10, reason.NoContent }, reason.NoContent},
		"a later truncation":                      {func(f *facts) { f.truncation, f.order = &Position{Offset: 11}, anyOrder }, reason.Truncated},
		"an earlier truncation":                   {func(f *facts) { f.truncation = &Position{Offset: 9} }, stored},
		"a log table, and the topic has lost it":  {func(f *facts) { f.order, f.inTopic, f.keys = anyOrder, false, nil }, stored},
		"only its redacted copy is left":          {func(f *facts) { f.isRedacted, f.order = true, anyOrder }, reason.OriginalGone},
		"it deletes, and a later upsert commutes": {func(f *facts) { f.upsertsOfDeleted = []keyChanges{inPartition(0, 11, 101)} }, reason.OutOfOrder},
		"it has no key":                           {func(f *facts) { f.keys = nil }, reason.OrderUnknown},
		"a later offset with an earlier time":     {func(f *facts) { f.keys[0] = inPartition(0, 11, 1) }, reason.NewerRecord},
		"an earlier offset with a later time":     {func(f *facts) { f.keys[0] = inPartition(0, 9, 200) }, stored},
		"the same time in another partition":      {func(f *facts) { f.keys[0] = inPartition(1, 0, 100) }, reason.NewerRecord},
		"an earlier time in another partition":    {func(f *facts) { f.keys[0] = inPartition(1, 50, 99) }, stored},
		"a write at its time":                     {func(f *facts) { f.keys[0].writtenMs = 100 }, reason.WrittenSince},
		"a write before it":                       {func(f *facts) { f.keys[0].writtenMs = 99 }, stored},
		"no timestamp and no write":               {func(f *facts) { f.producedMs, f.existedMs = -1, -1 }, stored},
		"no timestamp and any write":              {func(f *facts) { f.existedMs, f.keys[0].writtenMs = -1, 1 }, reason.OrderUnknown},
		"the row that it replaces has expired":    {func(f *facts) { f.expiredMs = 101 }, stored},
		"a row with a version has expired since":  {func(f *facts) { f.order, f.expiredMs = deletesInOrder, 101 }, reason.OrderUnknown},
		"a row with aggregates has expired since": {func(f *facts) { f.order, f.expiredMs = mergedInOrder, 101 }, reason.OrderUnknown},
		"a row with aggregates expired before it": {func(f *facts) { f.order, f.expiredMs = mergedInOrder, 99 }, stored},
		"the topic has lost it":                   {func(f *facts) { f.inTopic = false }, reason.OrderUnknown},
		"compaction has replaced it":              {func(f *facts) { f.inTopic, f.keys[0] = false, inPartition(0, 11, 101) }, reason.NewerRecord},
		"the changelog begins after it":           {func(f *facts) { f.unknownUntilMs = 100 }, reason.OrderUnknown},
		"the changelog begins within its margin":  {func(f *facts) { f.unknownUntilMs, f.marginMs = 99, 1 }, reason.OrderUnknown},
		"the changelog begins before it":          {func(f *facts) { f.unknownUntilMs = 99 }, stored},
		"a later record with only its record key": {func(f *facts) { f.recordKey = inPartition(0, 11, 101) }, reason.NewerRecord},
		"one of two rows is replaced":             {func(f *facts) { f.keys = append(f.keys, inPartition(0, 11, 101)) }, reason.OutOfOrder},
		"both rows are replaced":                  {func(f *facts) { f.keys = []keyChanges{inPartition(0, 11, 101), {writtenMs: 101}} }, reason.NewerRecord},
		"the row would have kept a part of it":    {func(f *facts) { f.order, f.keys[0] = mergedInOrder, inPartition(0, 11, 101) }, reason.OutOfOrder},
	} {
		f := facts{
			at: Position{Offset: 10}, producedMs: 100, existedMs: 100, last: reason.Reason{Code: reason.DoesNotFit}, nextOffset: 11, order: lastWins, inTopic: true,
			keys: []keyChanges{{}},
		}
		c.change(&f)
		why, stays := decide(f)
		require.Equal(t, c.want, why.Code, name)
		require.Equal(t, c.want != stored, stays, name)
	}
}

func TestATextAloneGivesTheSameDecisionsAndCounts(t *testing.T) {
	later := []keyChanges{{records: []recordChange{{Offset: 11}}}}
	elsewhere := []keyChanges{{records: []recordChange{{Partition: 1, timeMs: 1}}}}
	for _, f := range []facts{
		{},
		{nextOffset: 1, truncation: &Position{Offset: 1}},
		{nextOffset: 1, order: lastWins},
		{nextOffset: 1, order: lastWins, keys: later},
		{nextOffset: 1, order: lastWins, keys: elsewhere},
		{nextOffset: 1, order: mergedInOrder, keys: later},
		{nextOffset: 1, order: lastWins, keys: []keyChanges{{writtenMs: 1}}},
		{nextOffset: 1, order: lastWins, keys: []keyChanges{{}}},
		{nextOffset: 1, order: lastWins, keys: []keyChanges{{}}, inTopic: true, unknownUntilMs: 1},
	} {
		why, stays := decide(f)
		require.True(t, stays)
		read := reason.Stored("", why.Text)
		require.Equal(t, why.Code.IsFinal(), read.Code.IsFinal(), why.Text)
		require.Equal(t, why.Code.IsSuperseded(), read.Code.IsSuperseded(), why.Text)
	}
}
