// Package cleaner compacts a node's logs in the background, leaders and followers alike, the dirtiest first.
//
// A pass builds new segments outside the log's lock, and swaps them in under it. The same swap cuts deleted batches off the
// segment that holds the log start, after a delay that grows with its size; in a tiered topic, that segment's object is replaced
// too. In an object topic a pass replaces the stream's objects, oldest first and below the writer snapshot, and each surviving
// batch covers the gap before it.
package cleaner

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// DefaultBackoff is the default of [Config].Backoff.
const DefaultBackoff = 15 * time.Second

const (
	maxRetryDelay = 10 * time.Minute
	burstBytes    = 256 << 10
)

// Config holds the cleaner's settings, with Kafka's names in brackets. Zero values select the defaults.
type Config struct {
	Disabled          bool          // the opposite of [log.cleaner.enable]
	Threads           int           // [log.cleaner.threads] logs compacted at the same time; 1
	Backoff           time.Duration // [log.cleaner.backoff.ms] the pause when nothing is due; 15 s
	DedupeBufferBytes int64         // [log.cleaner.dedupe.buffer.size] of all threads; 64 MiB, at most 1/32 of the memory limit
	MaxBytesPerSecond int64         // [log.cleaner.io.max.bytes.per.second] read and written by all threads; no limit
}

// WithDefaults fills in the defaults under a memory limit in bytes, 0 for none.
func (c Config) WithDefaults(memoryLimit int64) Config {
	c.Threads = max(c.Threads, 1)
	if c.Backoff <= 0 {
		c.Backoff = DefaultBackoff
	}
	if c.DedupeBufferBytes <= 0 {
		c.DedupeBufferBytes = memplan.CompactionKeys.Of(memoryLimit)
	}
	return c
}

// Log is the part of a partition's log that the cleaner uses.
type Log interface {
	comparable
	fmt.Stringer
	Cleanable() (kafkalog.Cleanable, error)
	Compact(context.Context, kafkalog.CompactionOptions) (kafkalog.CompactionResult, error)
}

// Env is what a [Cleaner] asks and tells its node.
type Env struct {
	Log     *slog.Logger
	Metrics observe.CleanerMetrics
	// Contended reports whether appends wait for the disk. Without a rate limit, passes then slow down.
	Contended func() bool
	// Failures takes the outcome of each pass. It may be nil.
	Failures *failing.Tracker
}

// Cleaner chooses logs and runs their passes.
type Cleaner[L Log] struct {
	config  Config
	logs    func() iter.Seq[L]
	env     Env
	limiter *rate.Limiter

	choosing sync.Mutex
	queue    []L // due at the last survey; each gets a pass before the next, so a busy log starves no other

	mu     sync.Mutex
	busy   map[L]bool
	failed map[L]failure
}

type failure struct {
	err   error
	count int // of failures in a row
	retry time.Time
}

// New returns a cleaner of the given logs. The configuration has its defaults filled in.
func New[L Log](c Config, logs func() iter.Seq[L], env Env) *Cleaner[L] {
	limit := rate.Inf
	if c.MaxBytesPerSecond > 0 {
		limit = rate.Limit(c.MaxBytesPerSecond)
	}
	return &Cleaner[L]{
		config: c, logs: logs, env: env, limiter: rate.NewLimiter(limit, burstBytes),
		busy: map[L]bool{}, failed: map[L]failure{},
	}
}

// Run cleans until ctx ends, and returns when its passes have stopped.
func (c *Cleaner[L]) Run(ctx context.Context) {
	if c.config.Disabled {
		c.env.Log.Warn("log.cleaner.enable is false: compacted topics, the internal ones included, grow without limit")
		return
	}
	var threads sync.WaitGroup
	for range c.config.Threads {
		threads.Go(func() { c.work(ctx) })
	}
	threads.Wait()
}

func (c *Cleaner[L]) work(ctx context.Context) {
	for backoff.Sleep(ctx, c.config.Backoff) == nil {
		for progress := true; ctx.Err() == nil; {
			l, found := c.next(progress)
			if !found {
				break
			}
			progress = c.clean(ctx, l)
		}
	}
}

// next claims a log that is due. It looks for more only with survey, so a log whose passes achieve nothing causes no busy loop.
func (c *Cleaner[L]) next(survey bool) (l L, found bool) {
	c.choosing.Lock()
	defer c.choosing.Unlock()
	if len(c.queue) == 0 && survey {
		c.queue = c.survey()
	}
	if len(c.queue) == 0 {
		return l, false
	}
	l, c.queue = c.queue[0], c.queue[1:]
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy[l] = true
	return l, true
}

// survey returns the logs that are due, the dirtiest first.
func (c *Cleaner[L]) survey() []L {
	c.mu.Lock()
	busy, failed := maps.Clone(c.busy), maps.Clone(c.failed)
	c.mu.Unlock()
	due := map[L]float64{}
	var dirtyBytes int64
	var maxRatio float64
	for _, l := range slices.Collect(c.logs()) {
		found, err := l.Cleanable()
		dirtyBytes, maxRatio = dirtyBytes+found.DirtyBytes, max(maxRatio, found.Ratio())
		if !found.Due && err == nil { // after an error the pass reports it
			continue
		}
		if !busy[l] && !time.Now().Before(failed[l].retry) {
			due[l] = found.Ratio()
		}
		delete(failed, l)
	}
	for l := range failed { // deleted, or no longer in need of a pass
		c.record(l, nil)
	}
	c.env.Metrics.DirtyBytes.Set(float64(dirtyBytes))
	c.env.Metrics.MaxDirtyRatio.Set(maxRatio)
	return slices.SortedFunc(maps.Keys(due), func(a, b L) int { return cmp.Compare(due[b], due[a]) })
}

// clean runs one pass and reports whether it took effect.
func (c *Cleaner[L]) clean(ctx context.Context, l L) bool {
	began := time.Now()
	done, err := l.Compact(ctx, kafkalog.CompactionOptions{
		MapBytes: c.config.DedupeBufferBytes / int64(c.config.Threads), Throttle: c.throttle,
	})
	switch took := time.Since(began); {
	case ctx.Err() != nil:
		return false
	case err != nil:
		c.env.Metrics.Failures.Inc()
		c.env.Log.Error("compaction failed and will be retried", "partition", l.String(), "error", err)
	case done.Installed:
		c.env.Metrics.PassSeconds.Observe(took.Seconds())
		c.env.Metrics.ReclaimedBytes.Add(float64(max(done.BytesBefore-done.BytesAfter, 0)))
		c.env.Log.Info("log compacted", "partition", l.String(), "bytes_before", done.BytesBefore, "bytes_after", done.BytesAfter,
			"clean_below", done.CleanBelow, "took", took)
	}
	c.record(l, err)
	return done.Installed
}

// record releases a log, and after a failure doubles the time until its next pass.
func (c *Cleaner[L]) record(l L, err error) {
	c.env.Failures.ReportPass(failing.OfPartition(failing.Compaction, l.String()), max(maxRetryDelay, c.config.Backoff), err)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.busy, l)
	if err == nil {
		delete(c.failed, l)
	} else {
		count := c.failed[l].count
		delay := backoff.Policy{Min: c.config.Backoff, Max: maxRetryDelay}.Delay(count)
		c.failed[l] = failure{err, count + 1, time.Now().Add(delay)}
	}
	c.env.Metrics.Uncleanable.Set(float64(len(c.failed)))
}

func (c *Cleaner[L]) throttle(ctx context.Context, bytes int) error {
	backoff.Yield(c.config.MaxBytesPerSecond <= 0 && c.env.Contended(), backoff.YieldPause)
	c.env.Metrics.IOBytes.Add(float64(bytes))
	for ; bytes > 0; bytes -= burstBytes {
		if err := c.limiter.WaitN(ctx, min(bytes, burstBytes)); err != nil {
			return err
		}
	}
	return nil
}

// Warnings describes the logs whose last pass failed.
func (c *Cleaner[L]) Warnings() (warnings []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l, f := range c.failed {
		warnings = append(warnings, fmt.Sprintf("partition %s cannot be compacted: %v", l, f.err))
	}
	slices.Sort(warnings)
	return warnings
}
