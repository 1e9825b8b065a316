package base_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/failing"
)

func TestWorkIsListedFromAMinuteOfFailuresUntilItSucceedsOrEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker failing.Tracker
		report := func(partition string, err error) {
			tracker.Report(failing.OfPartition(failing.Retention, partition), time.Minute, err)
		}
		denied := errors.New("denied")
		report("my-topic-0", denied)
		report("my-topic-0", denied)
		report("my-topic-1", denied)
		<-time.After(time.Minute)
		require.Empty(t, tracker.List(), "brief failures")

		report("my-topic-0", denied)
		report("my-topic-1", denied)
		task := failing.Task{Kind: failing.Retention, Topic: "my-topic"}
		require.Equal(t, []failing.Failure{{Task: task, Reason: "my-topic-0, since 2000-01-01T00:00:00Z: denied (and 1 more)"}}, tracker.List())

		report("my-topic-0", nil)
		require.Equal(t, []failing.Failure{{Task: task, Reason: "my-topic-1, since 2000-01-01T00:00:00Z: denied"}}, tracker.List())

		<-time.After(time.Hour)
		require.Empty(t, tracker.Warnings(), "nobody tries it any more")
		report("my-topic-1", denied)
		require.Empty(t, tracker.List(), "an old failure does not count")
	})
}

func TestAPassIsListedFromItsThirdFailureInARow(t *testing.T) {
	var tracker failing.Tracker
	task := failing.OfPartition(failing.Compaction, "prices-0")
	full := errors.New("no space left")
	for _, outcome := range []error{full, full, nil, full, full} {
		tracker.ReportPass(task, time.Minute, outcome)
		require.Empty(t, tracker.List())
	}
	tracker.ReportPass(task, time.Minute, full)
	require.Len(t, tracker.List(), 1)
}
