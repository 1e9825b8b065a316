package serverconf

import (
	"fmt"
	"io"
	"log/slog"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

// NewLogger creates the server's logger, and the level that can be changed while the server runs.
func NewLogger(w io.Writer, server config.Server) (*slog.Logger, *slog.LevelVar, error) {
	level := new(slog.LevelVar)
	if err := level.UnmarshalText([]byte(server.LogLevel)); err != nil {
		return nil, nil, fmt.Errorf("log-level: %w", err)
	}
	options := &slog.HandlerOptions{Level: level}
	if server.LogFormat == "json" {
		return slog.New(auditlog.Keep(slog.NewJSONHandler(w, options))), level, nil
	}
	return slog.New(auditlog.Keep(slog.NewTextHandler(w, options))), level, nil
}
