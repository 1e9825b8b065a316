package serverstore

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// trackFailures returns events that also report the outcomes of the engine's background work to a tracker.
func trackFailures(e stream.Events, tracker *failing.Tracker, log *meta.Log, c streamhost.StreamConfig) stream.Events {
	upload := failing.Task{Kind: failing.Upload, Part: "rows of the WAL"}
	e.Uploaded = both(e.Uploaded, func(stream.UploadedEvent) { tracker.Report(upload, 0, nil) })
	e.UploadRetried = both(e.UploadRetried, func(u stream.UploadRetriedEvent) { tracker.Report(upload, u.Delay, u.Err) })
	e.Failed = both(e.Failed, func(f wal.FailedEvent) {
		if _, isUpload := errors.AsType[*stream.UploadError](f.Err); isUpload {
			tracker.Report(upload, time.Minute, f.Err)
		}
	})

	trim := failing.Task{Kind: failing.GarbageCollection, Part: "WAL objects"}
	e.WALDeleted = both(e.WALDeleted, func(wal.WALDeletedEvent) { tracker.Report(trim, 0, nil) })
	e.WALDeleteFailed = both(e.WALDeleteFailed, func(f wal.FailedEvent) { tracker.Report(trim, time.Minute, f.Err) })

	defaults := stream.DefaultConfig()
	compactInterval := max(cmp.Or(c.CompactInterval, defaults.CompactInterval), cmp.Or(c.CompactMajorInterval, defaults.CompactMajorInterval))
	e.Maintained = both(e.Maintained, func(m stream.MaintainedEvent) {
		if m.Step == "clean" {
			tracker.Report(failing.Task{Kind: failing.GarbageCollection, Part: "data objects"}, cmp.Or(c.GCInterval, defaults.GCInterval), m.Err)
			return
		}
		task := failing.Task{Kind: failing.Compaction, Part: "step " + m.Step}
		if m.Stream >= 0 {
			bucket, _ := log.View().BucketOf(m.Stream)
			task.Table = uint64(bucket.Table)
			task.Part += fmt.Sprint(" of stream ", m.Stream)
		}
		tracker.Report(task, compactInterval, m.Err)
	})
	return e
}

func both[Event any](first, second func(Event)) func(Event) {
	return func(e Event) {
		first(e)
		second(e)
	}
}
