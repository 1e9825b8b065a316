package tablethost

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// maintenanceStep is a part of a bucket's maintenance that can fail while the others succeed.
type maintenanceStep struct {
	kind    failing.Kind
	subject string
}

var (
	snapshotWriters = maintenanceStep{failing.Snapshot, "writers"}
	snapshotRows    = maintenanceStep{failing.Snapshot, "rows"}
	shrinkRows      = maintenanceStep{failing.Compaction, "overwritten rows"}
	eraseRows       = maintenanceStep{failing.Compaction, "deleted rows"}
	applyRetention  = maintenanceStep{failing.Retention, "log"}
	expireRows      = maintenanceStep{failing.Retention, "current rows"}
)

func (s maintenanceStep) taskOf(id meta.BucketID) failing.Task {
	return failing.Task{Kind: s.kind, Table: uint64(id.Table), Part: fmt.Sprintf("%s of bucket %s", s.subject, id)}
}

// track reports the outcome of a step, unless the bucket is being closed, and returns it.
func (rn *runner) track(ctx context.Context, id meta.BucketID, step maintenanceStep, err error) error {
	if !errors.Is(ctx.Err(), context.Canceled) {
		rn.o.Failures.Report(step.taskOf(id), max(maintenanceTimeout, rn.o.purgeInterval()), err)
	}
	return err
}

// forgetFailures is for a bucket that has moved or was dropped.
func (o *Options) forgetFailures(id meta.BucketID) {
	for _, step := range []maintenanceStep{snapshotWriters, snapshotRows, shrinkRows, eraseRows, applyRetention, expireRows} {
		o.Failures.Report(step.taskOf(id), 0, nil)
	}
}
