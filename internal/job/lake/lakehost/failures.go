package lakehost

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// maxNamedFailures bounds an error that lists failures. When the store is away, every bucket has one.
const maxNamedFailures = 5

// bucketErrors has the first error of each bucket for which some work has failed.
type bucketErrors map[meta.BucketID]error

func (e bucketErrors) add(id meta.BucketID, err error) {
	if err != nil && e[id] == nil {
		e[id] = err
	}
}

// join returns one error that names the buckets, or nil.
func (e bucketErrors) join(t *meta.Table) error {
	named := map[string]error{}
	for id, err := range e {
		named[bucketName(t, id)] = err
	}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(named)) {
		errs = append(errs, fmt.Errorf("%s: %w", name, named[name]))
	}
	return joinFirst(errs)
}

func joinFirst(errs []error) error {
	if more := len(errs) - maxNamedFailures; more > 0 {
		errs = append(errs[:maxNamedFailures:maxNamedFailures], fmt.Errorf("and %d more", more))
	}
	return errors.Join(errs...)
}

// bucketName names a bucket as the commands do.
func bucketName(t *meta.Table, id meta.BucketID) string {
	p, exists := t.Partition(id.Partition)
	switch {
	case !t.Partitioned:
		return fmt.Sprintf("bucket %d", id.Bucket)
	case exists:
		return fmt.Sprintf("bucket %d of partition %s", id.Bucket, p.Key)
	}
	return "bucket " + id.String()
}

// bucketParts reports one kind of work on each bucket as a part of a job. It is not safe for concurrent use.
type bucketParts struct {
	job     *supervisor.Job
	work    string
	failing map[meta.BucketID]string // the names of the parts
}

func newBucketParts(job *supervisor.Job, work string) *bucketParts {
	return &bucketParts{job: job, work: work, failing: map[meta.BucketID]string{}}
}

// report records the outcome of a round. A bucket that has neither failed nor been postponed has succeeded, or is gone.
func (p *bucketParts) report(t *meta.Table, failed bucketErrors, postponed map[meta.BucketID]bool) {
	for id, part := range p.failing {
		if failed[id] == nil && !postponed[id] {
			p.job.Report(part, nil)
			delete(p.failing, id)
		}
	}
	for id, err := range failed {
		if p.failing[id] == "" {
			p.failing[id] = p.work + " " + bucketName(t, id)
		}
		p.job.Report(p.failing[id], err)
	}
}

func (p *bucketParts) isFailing(id meta.BucketID) bool { return p.failing[id] != "" }

// backingOff returns the buckets that are not to be tried yet.
func (p *bucketParts) backingOff() map[meta.BucketID]bool {
	waiting := map[meta.BucketID]bool{}
	for id, part := range p.failing {
		waiting[id] = p.job.Backoff(part) > 0
	}
	return waiting
}

// untilRetry returns the time until the first failing bucket is due, but at most limit.
func (p *bucketParts) untilRetry(limit time.Duration) time.Duration {
	for _, part := range p.failing {
		limit = min(limit, max(p.job.Backoff(part), minBackoff))
	}
	return limit
}
