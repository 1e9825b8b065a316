package stream

import (
	"context"
	"runtime"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/stream/cache"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// rewriteTaskBytes is about how much payload one goroutine rewrites at a time.
const rewriteTaskBytes = 1 << 20

// Rewrite returns an equivalent payload, such as a compressed one, or nil to keep the given one, which it must not change. It
// is called concurrently. A result that is empty or not shorter is ignored.
type Rewrite func(payload []byte) []byte

// SetRewrite makes uploads store the stream's records in data objects as rewrite returns them, until the stream is closed.
// Offsets do not change. A read may return either form, and records that are recovered from a write-ahead log keep their first.
func (s *Stream) SetRewrite(rewrite Rewrite) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.rewrite = rewrite
}

// rewriteOf returns the rewrite of an open stream, or nil.
func (e *Engine) rewriteOf(id catalog.StreamID) Rewrite {
	e.mu.Lock()
	s := e.mu.streams[id]
	e.mu.Unlock()
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.rewrite
}

// rewriteTask is records of one stream whose payloads are replaced in place.
type rewriteTask struct {
	rewrite Rewrite
	records []format.Record
}

func (t rewriteTask) run() {
	for i, r := range t.records {
		if payload := t.rewrite(r.Payload); len(payload) > 0 && len(payload) < len(r.Payload) {
			t.records[i].Payload = payload
		}
	}
}

func appendRewriteTasks(tasks []rewriteTask, rewrite Rewrite, records []format.Record) []rewriteTask {
	first, size := 0, 0
	for i, r := range records {
		size += len(r.Payload)
		if size >= rewriteTaskBytes || i == len(records)-1 {
			tasks = append(tasks, rewriteTask{rewrite, records[first : i+1]})
			first, size = i+1, 0
		}
	}
	return tasks
}

// rewritten returns the block to store in place of one of the log cache, which readers share. It is called once for a block,
// because a put that is repeated must have the same bytes.
func (u *uploader) rewritten(ctx context.Context, b *cache.Block) (*cache.Block, error) {
	if u.rewriteOf == nil {
		return b, nil
	}
	stored := cache.NewCacheBlock(b.Began)
	var tasks []rewriteTask
	var changed []*cache.LogRun
	for id, run := range b.Runs {
		if rewrite := u.rewriteOf(id); rewrite != nil {
			run = &cache.LogRun{Records: slices.Clone(run.Records)}
			tasks = appendRewriteTasks(tasks, rewrite, run.Records)
			changed = append(changed, run)
		}
		stored.Runs[id] = run
	}
	err := parallel.Each(ctx, len(tasks), runtime.GOMAXPROCS(0)/2, func(i int) { tasks[i].run() })
	for _, run := range changed {
		for _, r := range run.Records {
			run.Size += int64(len(r.Payload))
		}
	}
	return stored, err
}
