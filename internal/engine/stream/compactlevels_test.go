package stream

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// compactFor runs the default compaction for some time, and calls upload twice in each of its intervals. It returns the bytes that
// compaction has written, and the most objects that the metadata had.
func (d *depot) compactFor(period time.Duration, upload func(step int)) (written int64, mostObjects int) {
	c := d.compactor(func(c *compactConfig) { *c = DefaultConfig().compaction() })
	d.done = nil
	for step := range int(period / c.config.minorInterval) {
		upload(step)
		d.wait(c.config.minorInterval)
		d.cleanRound(d.cleaner()) // which moves the clock of the metadata
		endsInterval := step%2 == 1
		if endsInterval {
			_, err := c.setRound(d.Context())
			require.NoError(d, err)
		}
		objects := len(d.sets())
		for i, id := range d.streams {
			require.NoError(d, c.streamRound(d.Context(), id, endsInterval, step%6 == 5))
			objects += len(d.objects(i))
		}
		mostObjects = max(mostObjects, objects)
	}
	for _, e := range d.done {
		written += e.BytesWritten
	}
	require.Empty(d, d.failures)
	d.verify()
	return written, mostObjects
}

func TestCompactionCopiesAByteAtMostThreeTimes(t *testing.T) {
	const day, stepsOfDay = 24 * time.Hour, 144
	for name, c := range map[string]struct {
		period time.Duration
		upload func(d *depot, step int)
	}{
		"slow streams":       {5 * day, func(d *depot, _ int) { d.set(run{0, 1, 4000}, run{1, 1, 9000}) }},
		"faster streams":     {day / 2, func(d *depot, _ int) { d.set(run{0, 1, 100_000}, run{1, 1, 4000}) }},
		"daily partitions":   {5 * day, func(d *depot, step int) { d.set(run{0, 1, 4000}, run{1 + step/stepsOfDay, 1, 1000}) }},
		"a stream by itself": {3 * day, func(d *depot, _ int) { d.object(run{0, 1, 9000}) }},
	} {
		t.Run(name, func(t *testing.T) {
			inDepot(t, 6, func(d *depot) {
				written, mostObjects := d.compactFor(c.period, func(step int) { c.upload(d, step) })
				var uploaded int
				for _, records := range d.appended {
					for _, r := range records {
						uploaded += len(r.Payload) + format.RecordHeaderSize + format.BlockHeaderSize
					}
				}
				t.Logf("%.2f copies, at most %d objects", float64(written)/float64(uploaded), mostObjects)
				require.LessOrEqual(d, written, int64(3*uploaded))
				require.LessOrEqual(d, mostObjects, 40)
			})
		})
	}
}

func TestFinishedStreamsAreNotCopiedWithThoseThatAreWrittenAndTrimmed(t *testing.T) {
	const finished = 900_000
	for name, retainedSteps := range map[string]int{"no retention": 1 << 20, "five hours": 30, "three days": 432} {
		t.Run(name, func(t *testing.T) {
			inDepot(t, 4, func(d *depot) {
				d.set(run{0, 1, 10}, run{2, 1, finished}, run{3, 1, finished})
				d.compactFor(5*24*time.Hour, func(step int) {
					d.set(run{0, 1, 10}, run{1, 1, 10})
					d.trim(0, int64(3*max(step-retainedSteps, 0)))
				})
				copies := map[string]int{}
				for _, e := range d.done {
					if e.BytesWritten >= finished {
						copies[e.Kind]++
					}
				}
				require.LessOrEqual(d, copies["set"]+copies["split"]+copies["minor"], 3)
				require.LessOrEqual(d, copies["purge"], 1)
				d.requireErased()
			})
		})
	}
}

func TestRetentionOfASlowStreamCopiesLessThanAMegabyteARound(t *testing.T) {
	inDepot(t, 2, func(d *depot) {
		d.compactFor(49*time.Hour, func(int) { d.set(run{0, 1, 30_000}, run{1, 1, 10}) })
		const rounds = 36
		written, _ := d.compactFor(rounds*20*time.Minute, func(step int) { d.trim(0, int64(3*step)) })
		require.Less(d, written, int64(rounds*finishedBytes))
		d.requireErased()
	})
}

func TestARoundReadsNoObjectThatHasLostNoRecordSinceTheLast(t *testing.T) {
	inDepot(t, 2, func(d *depot) {
		d.set(run{0, 2, 30}, run{1, 2, 30})
		c := d.compactor()
		d.setRound(c)
		trace := d.store.Trace(nil)
		d.setRound(c)
		require.Empty(d, trace.String())
		d.deleteStream(1)
		d.setRound(c)
		d.requireErased()
	})
}
