// Package ratelog bounds the log lines that clients can cause, so that they cannot fill a disk.
package ratelog

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"

	"golang.org/x/time/rate"
)

const (
	linesPerSecond = 10
	burstLines     = 200
	maxTextBytes   = 512 // of a message or value, which may quote a client
)

// New returns a logger that passes a burst of 200 lines to log, and then ten a second. The first line after a gap has the number
// of dropped lines as "suppressed". Long messages and values are cut, except that of the key "stack".
func New(log *slog.Logger) *slog.Logger {
	return slog.New(handler{log.Handler(), rate.NewLimiter(linesPerSecond, burstLines), new(atomic.Int64)})
}

type handler struct {
	slog.Handler
	limiter *rate.Limiter
	dropped *atomic.Int64
}

// Handle implements slog.Handler.
func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if !h.limiter.Allow() {
		h.dropped.Add(1)
		return nil
	}
	short := slog.NewRecord(r.Time, r.Level, cut(r.Message), r.PC)
	for a := range r.Attrs {
		if text := a.Value.String(); len(text) > maxTextBytes && a.Key != "stack" {
			a = slog.String(a.Key, cut(text))
		}
		short.AddAttrs(a)
	}
	if n := h.dropped.Swap(0); n > 0 {
		short.AddAttrs(slog.Int64("suppressed", n))
	}
	return h.Handler.Handle(ctx, short)
}

// WithAttrs implements slog.Handler.
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.limiter, h.dropped}
}

// WithGroup implements slog.Handler.
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.limiter, h.dropped}
}

func cut(text string) string {
	if len(text) <= maxTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextBytes], "") + "..."
}
