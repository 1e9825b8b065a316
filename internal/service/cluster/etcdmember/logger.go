package etcdmember

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// newLogger passes etcd's log to the node's. etcd repeats its warnings many times a second while a member is down, so each message
// passes once a minute.
func newLogger(log *slog.Logger, dir string, stopping *atomic.Bool) *zap.Logger {
	return zap.New(zapcore.NewSamplerWithOptions(logCore{log: log, dir: dir, stopping: stopping}, time.Minute, 1, 0))
}

type logCore struct {
	log      *slog.Logger
	dir      string
	stopping *atomic.Bool
}

// irrelevant begins the warnings of a normal start: about a port and tokens that are not used, and about a new, empty database.
var irrelevant = []string{
	"Running http and grpc server on single port",
	"simple token is not cryptographically signed",
	"Failed to detect schema version",
	"failed to update storage version",
}

// levelOf lowers etcd's levels: it logs hundreds of lines at a start, and errors for requests that are retried.
func (c logCore) levelOf(level zapcore.Level) slog.Level {
	switch {
	case level > zapcore.ErrorLevel:
		return slog.LevelError
	case level >= zapcore.WarnLevel && !c.stopping.Load():
		return slog.LevelWarn
	}
	return slog.LevelDebug
}

func (c logCore) Enabled(level zapcore.Level) bool {
	return level > zapcore.DebugLevel && c.log.Enabled(context.Background(), c.levelOf(level))
}

func (c logCore) With(fields []zapcore.Field) zapcore.Core {
	c.log = c.log.With(attributes(fields)...)
	return c
}

func (c logCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(entry.Level) || slices.ContainsFunc(irrelevant, func(text string) bool { return strings.HasPrefix(entry.Message, text) }) {
		return checked
	}
	return checked.AddCore(entry, c)
}

func (c logCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	details := attributes(fields)
	if entry.Level >= zapcore.PanicLevel { // the process ends
		details = append(details, "advice", "unless the disk is full, the data may be corrupt or outdated: "+rejoinAdvice(c.dir))
	}
	c.log.Log(context.Background(), c.levelOf(entry.Level), "etcd: "+entry.Message, details...)
	return nil
}

func (logCore) Sync() error { return nil }

func attributes(fields []zapcore.Field) []any {
	encoder := zapcore.NewMapObjectEncoder()
	for _, field := range fields {
		field.AddTo(encoder)
	}
	var all []any
	for _, key := range slices.Sorted(maps.Keys(encoder.Fields)) {
		all = append(all, slog.Any(key, encoder.Fields[key]))
	}
	return all
}
