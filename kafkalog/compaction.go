package kafkalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/compact"
	"github.com/tidemark-io/tidemark/internal/format/kafka/filecache"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
)

// DefaultCompactionMapBytes is the default size limit of the offset map. It holds 3.7 million keys.
const DefaultCompactionMapBytes = 64 << 20

// CompactionOptions describe one compaction pass.
type CompactionOptions struct {
	// Now decides lags and the expiry of tombstones. The zero value is the clock of the [Env].
	Now time.Time
	// LastStable bounds the pass: [Log.LastStable] at the high watermark, which without replicas is the log end. It has no default.
	LastStable int64
	// MapBytes limits the offset map, which takes 18 bytes a key; 0 is [DefaultCompactionMapBytes]. A pass that fills it
	// leaves the later records to the next one.
	MapBytes int64
	// Throttle, if set, is called before each read or write and may wait until ctx ends. Its error fails the build. It must not
	// call the log.
	Throttle func(ctx context.Context, bytes int) error
}

// CompactionResult describes a finished pass. It is zero if there was nothing to do.
type CompactionResult struct {
	// Installed says that the pass took effect, Stale that it was discarded because the log lost segments, was truncated, fenced
	// or closed meanwhile.
	Installed, Stale bool
	// CleanBelow is the first offset that is still dirty.
	CleanBelow int64
	// BytesBefore and BytesAfter are the sizes of the segments that the pass covered.
	BytesBefore, BytesAfter int64
}

// CompactionJob is a pass between [Log.PrepareCompaction] and [Log.FinishCompaction] or [CompactionJob.Abort]. A log has one at
// a time.
type CompactionJob struct {
	log     *Log
	view    *view
	config  *Config
	options CompactionOptions
	rules   compact.Options
	// deletedBytes is what an erasure cuts off the first segment. It is 0 in a compaction.
	deletedBytes int64

	alive  context.Context // ends with Abort
	cancel context.CancelFunc

	// mu is held over the build and over the swap, the two phases that write to the directory. It is taken after the log's.
	mu           sync.Mutex
	ended        bool
	err          error // of the build
	replacements []*replacement
	result       CompactionResult
	lastHorizon  int64

	removesDeletions bool
}

var (
	errNotBuilt = fmt.Errorf("%w: the compaction job was not built for this log", ErrInvalidArgument)
	errJobOut   = fmt.Errorf("%w: the log has another compaction job", ErrInvalidArgument)
)

// Compact runs one pass, due or not: it keeps the latest committed record of each key in the segments that [Log.Cleanable]
// measures, and removes aborted records, records without a key, and expired tombstones and markers. Offsets do not change.
// No cleaned segment exceeds SegmentBytes, unless it holds a single batch.
// Appends and reads continue meanwhile. It returns the errors of the three steps, starting with [Log.PrepareCompaction].
func (l *Log) Compact(ctx context.Context, o CompactionOptions) (CompactionResult, error) {
	job, err := l.PrepareCompaction(o)
	if job == nil {
		return CompactionResult{}, err
	}
	_ = job.Build(ctx) // FinishCompaction returns the error, unless the job is stale
	return l.FinishCompaction(job)
}

// PrepareCompaction captures the inputs of a pass. The job is nil if the policy does not compact, nothing is cleanable, the log
// is fenced, or another job is out. It waits for the flush of rolled segments. Errors are [ErrClosed] and of class [ErrStorage].
// Options with neither LastStable nor Now are an [*ArgumentError] if they keep the pass from the log's sealed segments.
func (l *Log) PrepareCompaction(o CompactionOptions) (*CompactionJob, error) {
	if o.Now.IsZero() {
		if o.LastStable == 0 && l.hasStableSealedSegment() {
			return nil, &ArgumentError{
				Argument: "LastStable",
				Reason:   "leaves nothing to compact: without replicas pass l.LastStable(l.LogEnd()), and if you mean 0, set Now",
			}
		}
		o.Now = l.env.now()
	}
	j, err := l.claimCompaction(o)
	if j == nil {
		return nil, err
	}
	work, err := j.plan()
	if work && err == nil {
		return j, nil
	}
	if j.alive.Err() != nil {
		err = nil // the segments went away
	}
	j.Abort()
	return nil, err
}

// hasStableSealedSegment reports whether the log is compacted, and has a sealed segment that no transaction keeps a pass from.
func (l *Log) hasStableSealedSegment() bool {
	segments := l.view.Load().segments
	return l.config.Load().Policy.Has(PolicyCompact) && len(segments) > 1 && l.FirstUnstable() >= segments[1].base
}

func (l *Log) claimCompaction(o CompactionOptions) (*CompactionJob, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.config.Load()
	if !c.Policy.Has(PolicyCompact) || l.fenced.Load() || l.compaction.Load() != nil {
		return nil, l.open()
	}
	if err := l.writable(); err != nil {
		return nil, err
	}
	if err := l.settle(); err != nil {
		return nil, err
	}
	return l.newJob(o), nil
}

// newJob needs the writer's lock.
func (l *Log) newJob(o CompactionOptions) *CompactionJob {
	j := &CompactionJob{log: l, view: l.view.Load(), config: l.config.Load(), options: o, err: errNotBuilt}
	j.alive, j.cancel = context.WithCancel(context.Background())
	l.compaction.Store(j)
	return j
}

// plan finds the range of the pass, and reports whether there is anything to do.
func (j *CompactionJob) plan() (bool, error) {
	l, now := j.log, j.options.Now.UnixMilli()
	if err := l.awaitSealed(); err != nil {
		return false, err
	}
	c, err := l.cleanable(j.view, j.config, now, l.LastStable(j.options.LastStable))
	if err != nil || (c.DirtyBytes == 0 && !c.expired) {
		return false, err
	}
	j.rules = compact.Options{
		From: c.from, To: c.to, LogStart: j.view.start, Now: now, Horizon: addMs(now, j.config.DeleteRetentionMs),
		MapBytes: cmp.Or(j.options.MapBytes, DefaultCompactionMapBytes),
		Limits:   batch.Limits{MaxRecordBytes: j.config.MaxDecompressedRecord}, Producers: l.ProducerStateSnapshot(),
		KeepDeletions: l.cleaner.keepDeletions.Load(),
	}
	j.rules.Aborted, err = l.AbortedInRange(0, c.to)
	return true, err
}

// awaitSealed returns when the segments rolled so far are durable.
func (l *Log) awaitSealed() error {
	if err := l.env.roll.drain(&l.rollJobs); err != nil {
		return err
	}
	_, err := l.retrySealed()
	return err
}

// Build writes the cleaned segments beside the log's and holds no lock of the log. It needs free space for what survives. Errors
// are the context's, [ErrInvalidBatch] for records that cannot be decoded or are of a format before version 2, and of class
// [ErrStorage]. The job must be finished or aborted in any case.
func (j *CompactionJob) Build(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(j.alive, cancel)()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.ended {
		return context.Canceled
	}
	switch {
	case j.err != errNotBuilt:
	case j.deletedBytes > 0:
		j.err = (&segmentCleaner{ctx: ctx, job: j}).erase()
	default:
		j.err = (&segmentCleaner{ctx: ctx, job: j, pass: compact.NewPass(j.rules)}).run()
	}
	return j.err
}

// Abort stops the build, waits for it and deletes its files. After the job has ended it does nothing.
func (j *CompactionJob) Abort() {
	j.cancel()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.ended {
		return
	}
	for _, r := range j.replacements {
		for _, h := range handlesOf(r.outputs) {
			if h.Remove() != nil {
				_ = h.Close() // the next pass or Open removes the file
			}
		}
	}
	j.end()
}

func (j *CompactionJob) end() {
	j.ended = true
	j.log.compaction.Store(nil)
}

// stopCompaction aborts a build or waits for a swap. The writer's lock is held, so no job starts. The error comes from a swap
// that was left unfinished: until Open completes it, no segment may be removed or cut.
func (l *Log) stopCompaction() error {
	if j := l.compaction.Load(); j != nil {
		j.Abort()
	}
	if l.swapFailed.Load() {
		return l.failure()
	}
	return nil
}

// FinishCompaction ends the job. If it is stale or its build failed, the log is unchanged; the build's error is returned unless
// the job is stale. Otherwise readers switch to the cleaned segments at once, which is durable on return. If their files cannot
// be renamed the error is of class [ErrStorage], and the log accepts no appends until Open completes or undoes the swap.
func (l *Log) FinishCompaction(j *CompactionJob) (CompactionResult, error) {
	if j == nil || j.log != l {
		return CompactionResult{}, errNotBuilt
	}
	defer j.Abort()
	// The markers that decided the pass may be in the active segment, and must survive a crash if its result does.
	_, syncErr := l.flush(false)
	if syncErr == nil {
		syncErr = j.unlistInputs()
	}

	l.mu.Lock()
	j.mu.Lock()
	if stale, err := j.ended, cmp.Or(j.err, syncErr); stale || err != nil {
		j.mu.Unlock()
		l.mu.Unlock()
		if stale {
			err = nil
		}
		return CompactionResult{Stale: stale}, err
	}
	j.publish()
	l.mu.Unlock()
	retired, err := j.swap() // without the writer's lock: appends do not wait for its directory syncs
	j.end()
	j.mu.Unlock()

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changeable() == nil && !l.swapFailed.Load() {
		l.queueDeletion(retired)
	} else {
		for _, h := range retired {
			_ = h.Close() // left to the next Open
		}
	}
	return j.result, err
}

// unlistInputs takes the segments that a job is about to replace off the manifest.
func (j *CompactionJob) unlistInputs() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.ended || j.err != nil {
		return nil
	}
	var inputs []*segment
	for _, r := range j.replacements {
		inputs = append(inputs, r.inputs...)
	}
	return j.log.unlist(inputs...)
}

// publish shows readers the outputs, under their temporary names. The writer's lock is held.
func (j *CompactionJob) publish() {
	v := j.log.view.Load()
	segments := slices.Clone(v.segments)
	for _, r := range slices.Backward(j.replacements) {
		i := v.find(r.inputs[0].base)
		segments = slices.Replace(segments, i, i+len(r.inputs), r.outputs...)
	}
	j.log.publish(segments, v.start, v.established)
	j.result.Installed = true
}

// swap replaces the inputs on disk and returns their files. It goes oldest first, each replacement durably before the next, so a
// crash never leaves a value without its tombstone or data without its marker.
func (j *CompactionJob) swap() (retired []*filecache.Handle, err error) {
	l := j.log
	var outputs []*segment
	for _, r := range j.replacements {
		outputs = append(outputs, r.outputs...)
		for _, s := range r.inputs {
			s.gone.Store(true)
		}
		retired = append(retired, handlesOf(r.inputs)...)
		if err == nil {
			err = l.swapIn(r)
		}
	}
	if err != nil {
		l.fail(err)
		l.swapFailed.Store(true)
		return retired, err
	}
	_, _ = l.listSynced(outputs, nil) // the next roll or Close tries again
	return retired, l.updateCleanerState(func(s *cleanerState) {
		s.cleanBelow, s.lastHorizon = j.result.CleanBelow, j.lastHorizon
	})
}

// swapIn follows the protocol that Open completes after a crash, see swap.go. Each step is durable before the next.
func (l *Log) swapIn(r *replacement) error {
	type step struct {
		files    []*filecache.Handle
		from, to string
	}
	var steps []step
	// The first output is ready last: until then Open undoes them all.
	for _, s := range slices.Backward(r.outputs) {
		steps = append(steps, step{s.handles(), logfile.CleanedSuffix, logfile.SwapSuffix})
	}
	// The files of an earlier segment with the same base may still wait for deletion.
	deleted := "." + strconv.FormatInt(l.swaps.Add(1), 10) + logfile.DeletedSuffix
	steps = append(steps, step{handlesOf(r.inputs), "", deleted})
	var sidecars []*filecache.Handle
	for _, s := range r.outputs {
		steps = append(steps, step{s.handles()[:1], logfile.SwapSuffix, ""})
		sidecars = append(sidecars, s.handles()[1:]...)
	}
	steps = append(steps, step{sidecars, logfile.SwapSuffix, ""})

	for _, step := range steps {
		for _, h := range step.files {
			err := h.Rename(strings.TrimSuffix(h.Path(), step.from) + step.to)
			required := slices.ContainsFunc(r.outputs, func(s *segment) bool { return s.file == h })
			if err != nil && (required || !errors.Is(err, fs.ErrNotExist)) {
				return err
			}
		}
		if err := l.syncDir(); err != nil {
			return err
		}
	}
	for _, s := range r.inputs[1:] {
		_ = l.snapshots.Remove(s.base) // Open removes snapshots without a segment
	}
	return nil
}

func handlesOf(segments []*segment) (handles []*filecache.Handle) {
	for _, s := range segments {
		handles = append(handles, s.handles()...)
	}
	return handles
}
