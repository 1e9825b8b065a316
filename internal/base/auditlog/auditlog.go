// Package auditlog writes the lines that say who changed or deleted what. The server logs them whatever its log level is.
package auditlog

import (
	"context"
	"log/slog"
)

type auditKey struct{}

var auditContext = context.WithValue(context.Background(), auditKey{}, true)

// Write logs an audit line at level info.
func Write(log *slog.Logger, message string, args ...any) {
	log.InfoContext(auditContext, message, args...)
}

// Keep returns a handler that passes every audit line to h, and other lines if h is enabled for their level.
func Keep(h slog.Handler) slog.Handler { return handler{h} }

type handler struct{ slog.Handler }

// Enabled implements slog.Handler.
func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return ctx == auditContext || h.Handler.Enabled(ctx, level)
}

// WithAttrs implements slog.Handler.
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs)}
}

// WithGroup implements slog.Handler.
func (h handler) WithGroup(name string) slog.Handler { return handler{h.Handler.WithGroup(name)} }
