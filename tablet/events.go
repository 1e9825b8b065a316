package tablet

import (
	"context"
	"errors"
	"log/slog"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// observe logs the failures that no call returns, and stops the store when its stream engine is fenced.
func (s *Store) observe(func() streamhost.State) streamhost.Events {
	return streamhost.Events{
		TakeOver: func(e streamhost.TakeOverEvent) { s.warn("recovering the appends of a process", e.Err) },
		Engine: stream.Events{
			PutRetried:       func(e wal.PutRetriedEvent) { s.warn("storing appends", e.Err) },
			UploadRetried:    func(e stream.UploadRetriedEvent) { s.warn("rewriting appends for reading", e.Err) },
			WALDeleteFailed:  func(e wal.FailedEvent) { s.warn("deleting from the write-ahead log", e.Err) },
			CompactionFailed: func(e wal.FailedEvent) { s.warn("a compaction", e.Err) },
			Cleaned:          func(e stream.CleanedEvent) { s.warn("deleting garbage", e.Err) },
			Recovered: func(e stream.RecoveredEvent) {
				if len(e.Dead) > 0 {
					s.options.Logger.Warn("the write-ahead log has objects after a gap; unless somebody deleted one, they were never acknowledged",
						"objects", len(e.Dead), "first", e.Dead[0])
				}
			},
			Failed: func(e wal.FailedEvent) {
				if errors.Is(e.Err, stream.ErrFenced) {
					s.stopFenced(e.Err)
				}
				s.warn("storing or rewriting appends", e.Err)
			},
		},
	}
}

// warn logs a failure of background work, if there is one and the store still runs.
func (s *Store) warn(work string, err error) {
	if err != nil && s.life.Err() == nil {
		s.failures.Warn(work+" failed; retrying", "error", err)
	}
}

// failureHandler counts warnings, whatever the level of the caller's logger. It drops those of a store that is fenced, since its calls
// report that.
type failureHandler struct {
	slog.Handler
	store *Store
}

func (h failureHandler) Enabled(context.Context, slog.Level) bool {
	return h.store.ownership.Err() == nil
}

func (h failureHandler) Handle(ctx context.Context, record slog.Record) error {
	if record.Level >= slog.LevelWarn {
		h.store.counters.failures.Add(1)
	}
	if !h.Handler.Enabled(ctx, record.Level) {
		return nil
	}
	return h.Handler.Handle(ctx, record)
}
