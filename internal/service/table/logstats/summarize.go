package logstats

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

const (
	// After a burst, the work takes at most this share of the time.
	busyShare, burst = 0.1, 5 * time.Second
	// stepZones is how much of one bucket is summarised before the next has its turn.
	stepZones = 64
	readBytes = 2 << 20
	maxJobs   = 4096
	// maxWrittenZones is how far summaries may fall behind writes. Older rows have left the caches, and wait for a filtered read.
	maxWrittenZones = 2048

	saveInterval, sweepInterval = time.Minute, 10 * time.Minute
	// closeWait is how long Close lets the remaining work go on.
	closeWait = time.Second
)

// job is the zones [from, to) of a bucket.
type job struct {
	jobKey
	from, to int64
}

type jobKey struct {
	bucket  meta.BucketID
	written bool
}

// queue joins the jobs of a bucket where they touch.
type queue struct {
	jobs   []*job
	newest map[jobKey]*job
}

func (q *queue) push(j job) {
	if last := q.newest[j.jobKey]; last != nil && j.from <= last.to && last.from <= j.to {
		last.from, last.to = min(last.from, j.from), max(last.to, j.to)
		if j.written {
			last.from = max(last.from, last.to-maxWrittenZones)
		}
		return
	}
	if len(q.jobs) >= maxJobs {
		return
	}
	if q.newest == nil {
		q.newest = map[jobKey]*job{}
	}
	q.jobs, q.newest[j.jobKey] = append(q.jobs, &j), &j
}

// pop returns one step of the oldest job, whose rest goes to the end.
func (q *queue) pop() (step job, ok bool) {
	if len(q.jobs) == 0 {
		return job{}, false
	}
	j := q.jobs[0]
	q.jobs = q.jobs[1:]
	step = job{j.jobKey, j.from, min(j.to, j.from+stepZones)}
	j.from = step.to
	if j.from < j.to {
		q.jobs = append(q.jobs, j)
	} else if q.newest[j.jobKey] == j {
		delete(q.newest, j.jobKey)
	}
	return step, true
}

// Written notes that the offsets [from, to) have become durable, so that the zones that they complete get statistics.
func (c *Cache) Written(bucket meta.BucketID, from, to int64) {
	c.request(job{jobKey{bucket, true}, from / ZoneRows, to / ZoneRows})
}

// Summarize asks for the statistics of the zones that end within the durable offsets [from, to). It does not wait.
func (c *Cache) Summarize(bucket meta.BucketID, from, to int64) {
	c.request(job{jobKey{bucket, false}, from / ZoneRows, to / ZoneRows})
}

func (c *Cache) request(j job) {
	if j.from >= j.to {
		return
	}
	c.mu.Lock()
	c.queue.push(j)
	c.mu.Unlock()
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Close gives the work that was asked for a moment to end, and saves the statistics. Call it once.
func (c *Cache) Close() {
	close(c.closing)
	defer time.AfterFunc(closeWait, c.abort).Stop()
	c.running.Wait()
	c.abort()
}

func (c *Cache) run(ctx context.Context) {
	saves, sweeps := time.NewTicker(saveInterval), time.NewTicker(sweepInterval)
	defer saves.Stop()
	defer sweeps.Stop()
	pace := rate.NewLimiter(busyShare*1e6, int(burst.Microseconds())) // of microseconds of work
	var resume <-chan time.Time                                       // nil without work
	for {
		select {
		case <-c.closing:
			for ctx.Err() == nil && c.step(ctx) {
			}
			c.saveAll()
			return
		case <-saves.C:
			c.offered.clear()
			c.reportMalformed()
			c.saveAll()
		case request := <-c.erasures:
			request.done <- c.erase(request.table)
		case <-sweeps.C:
			c.sweep()
		case <-c.wake:
			if resume == nil {
				resume = time.After(0)
			}
		case <-resume:
			began := time.Now()
			resume = nil
			if c.step(ctx) {
				took := min(time.Since(began), burst)
				resume = time.After(pace.ReserveN(time.Now(), int(took.Microseconds())).Delay())
			}
		}
	}
}

// step does some of the work that was asked for, and reports whether there was any.
func (c *Cache) step(ctx context.Context) bool {
	c.mu.Lock()
	j, ok := c.queue.pop()
	full := c.pages.Cost() > c.o.MemoryBytes
	c.mu.Unlock()
	if full {
		c.saveAll()
	}
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := c.summarizeMissing(ctx, j); err != nil { // the next filtered read asks again
		c.o.Log.Debug("no statistics for a range of a log", "bucket", j.bucket, "offset", j.from*ZoneRows, "error", err)
	}
	return true
}

func (c *Cache) summarizeMissing(ctx context.Context, j job) error {
	start, exists := c.logs.Start(j.bucket)
	if !exists {
		return nil
	}
	first := max(j.from, (start+ZoneRows-1)/ZoneRows) // of the zones that are missing
	for zone := first; zone < j.to; zone++ {
		known, err := c.zone(ctx, j.bucket, zone, new(int64))
		isDone := known != nil || c.malformed[j.bucket].has(zone)
		if err == nil && isDone {
			err = c.summarize(ctx, j.bucket, first*ZoneRows, zone*ZoneRows)
			first = zone + 1
		}
		if err != nil {
			return err
		}
	}
	return c.summarize(ctx, j.bucket, first*ZoneRows, j.to*ZoneRows)
}

// summarize makes the zones of the offsets [next, to), except those of malformed batches.
func (c *Cache) summarize(ctx context.Context, bucket meta.BucketID, next, to int64) error {
	if next >= to {
		return nil
	}
	table, err := c.logs.Table(bucket.Table)
	if err != nil {
		return err
	}
	newest := table.Newest()
	builder := newZoneBuilder(newest)
	// advance goes through a batch up to the offset end, and calls add with the offsets that belong to each zone.
	advance := func(b arrowbatch.Batch, end int64, add func(from, to int64)) error {
		for next < end {
			from := next
			next = min(zoneEnd(from), end)
			add(from, next)
			if next%ZoneRows != 0 {
				continue
			}
			if err := c.put(ctx, bucket, next/ZoneRows-1, builder.finish(), b); err != nil {
				return err
			}
		}
		return nil
	}
	addBatch := func(b arrowbatch.Batch) error {
		h := b.Header()
		end := min(to, h.End())
		if summaries := c.offered.find(bucket, b, h.End() <= to); summaries != nil && h.SchemaID == newest.ID {
			return advance(b, end, func(from, _ int64) { builder.merge(summaries, from/ZoneRows-h.BaseOffset/ZoneRows) })
		}
		return eachAsNewest(table, b, next, end, func(rows arrow.RecordBatch) error {
			first := next
			return advance(b, first+rows.NumRows(), func(from, to int64) { builder.add(rows, from-first, to-first) })
		})
	}
	for next < to {
		batches, err := c.logs.Read(ctx, bucket, next, to, readBytes)
		if err != nil || len(batches) == 0 {
			return err
		}
		for _, b := range batches {
			err := failing.Guard(c.o.Log, func() error { return addBatch(b) })
			if isMalformed(err) {
				c.noteMalformed(bucket, b.Header(), err)
				builder = newZoneBuilder(newest)
				next = zoneEnd(b.Header().End() - 1)
				break
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// eachAsNewest passes a batch's rows at the offsets [from, to) to use, in the table's newest schema.
func eachAsNewest(table *tablecatalog.Table, b arrowbatch.Batch, from, to int64, use func(arrow.RecordBatch) error) error {
	h := b.Header()
	stored, err := table.Version(h.SchemaID)
	if err != nil {
		return err
	}
	m, err := b.Message()
	if err != nil {
		return err
	}
	rows, err := m.View(stored.Schema)
	if err != nil {
		return err
	}
	return arrowcast.ByID(stored, table.Newest()).Each(rows.NewSlice(from-h.BaseOffset, to-h.BaseOffset), use)
}
