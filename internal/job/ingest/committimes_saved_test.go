package ingest

import (
	"encoding/json"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestWeeklyCopiesDoNotAddUpTheRoundingOfTimes(t *testing.T) {
	const weekMs, retentionMs, partitions = 7 * 24 * 3600_000, 30 * 24 * 3600_000, 8
	table := &tablecatalog.Table{Options: protocol.Options{RetentionMs: retentionMs}}
	random := rand.New(rand.NewPCG(1, 2))
	var storedMs [partitions][]int64
	var saved savedTimes
	var nowMs int64
	for week := range int64(12) {
		times := newStoredTimes(maxTimeMarks)
		for nowMs < (week+1)*weekMs {
			nowMs += random.Int64N(60_000)
			partition := random.Int32N(partitions)
			offset := int64(len(storedMs[partition]))
			times.add([]protocol.SourceRange{{Partition: partition, First: offset, Last: offset}}, nowMs)
			storedMs[partition] = append(storedMs[partition], nowMs)
		}
		times.prepend(saved.decode())
		saved = times.toSaved(table, time.UnixMilli(nowMs), maxSavedMarks)
		require.Less(t, len(jobrecord.Encode(saved)), maxSavedBytes)
	}

	times := saved.decode()
	for partition, all := range storedMs {
		for offset, ms := range all {
			got := times.of(&convert.Record{Partition: int32(partition), Offset: int64(offset)})
			if got < ms || got > max(ms, nowMs-retentionMs)+retentionMs/500 {
				t.Fatalf("offset %d of partition %d has the time %d instead of %d", offset, partition, got, ms)
			}
		}
	}
}

func TestTheTimesOfRowsThatOutliveTheirChangelogAreSaved(t *testing.T) {
	const dayMs, days = 24 * 3600_000, 30
	table := &tablecatalog.Table{Options: protocol.Options{PrimaryKey: []string{"k"}, RetentionMs: dayMs, RowTTLMs: days * dayMs}}
	times := newStoredTimes(maxTimeMarks)
	for day := range int64(days) {
		times.add([]protocol.SourceRange{{First: day, Last: day}}, (day+1)*dayMs)
	}
	times.compact()
	saved := times.toSaved(table, time.UnixMilli(days*dayMs), maxSavedMarks).decode()
	for day := range int64(days) {
		require.Equal(t, (day+1)*dayMs, saved.of(&convert.Record{Offset: day}))
	}
}

func TestSavedTimesKeepTheirStoredFormAndYieldToThoseOfTheLog(t *testing.T) {
	const text = `{"v":1,"partitions":{"0":{"deltas":[[0,100],[10,100]],"end":20},"1":{"deltas":[[0,100],[10,100]],"end":20}}}`
	require.Equal(t, "ingestion-times/00000000000000ff", timesKey(255))
	var saved savedTimes
	require.NoError(t, json.Unmarshal([]byte(text), &saved))
	require.JSONEq(t, text, string(jobrecord.Encode(saved.decode().toSaved(&tablecatalog.Table{}, time.Now(), maxSavedMarks))))

	times := newStoredTimes(maxTimeMarks)
	times.add([]protocol.SourceRange{{Partition: 0, First: 15, Last: 29}}, 150) // overlaps the saved offsets
	times.add([]protocol.SourceRange{{Partition: 1, First: 25, Last: 29}}, 300) // leaves a gap
	times.prepend(saved.decode())
	for partition, want := range [][]int64{{100, 150, 150, notStored}, {100, 200, 300, notStored}} {
		for i, ms := range want {
			require.Equal(t, ms, times.of(&convert.Record{Partition: int32(partition), Offset: int64(10 * i)}), "%d, %d", partition, i)
		}
	}
}

func TestTimesOfMorePartitionsThanMarksKeepOneForEach(t *testing.T) {
	times := newStoredTimes(4)
	for i := range int64(100) {
		times.add([]protocol.SourceRange{{Partition: int32(i % 10), First: i, Last: i}}, i)
	}
	times.compact()
	saved := times.toSaved(&tablecatalog.Table{}, time.Now(), 0)
	require.Len(t, saved.Partitions, 10)
	require.Equal(t, savedMarks{Deltas: [][2]int64{{3, 93}}, End: 94}, saved.Partitions[3])
}

func TestTimesAreSavedLessOftenAsRowsGetOlder(t *testing.T) {
	times := newStoredTimes(maxTimeMarks)
	times.add([]protocol.SourceRange{{}}, 0)
	began := time.UnixMilli(0)
	require.Equal(t, time.Minute, times.saveInterval(&tablecatalog.Table{}, began.Add(64*time.Minute)))
	require.Equal(t, time.Hour, times.saveInterval(&tablecatalog.Table{}, began.AddDate(1, 0, 0)))
	expiring := &tablecatalog.Table{Options: protocol.Options{RetentionMs: 640_000}}
	require.Equal(t, 10*time.Second, times.saveInterval(expiring, began.AddDate(1, 0, 0)))
}
