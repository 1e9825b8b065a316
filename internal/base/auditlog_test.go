package base_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
)

func TestOnlyAuditLinesPassAHigherLogLevel(t *testing.T) {
	var text strings.Builder
	log := slog.New(auditlog.Keep(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelError}))).With("by", "alice").WithGroup("g")
	log.Warn("ordinary")
	require.Empty(t, text.String())
	auditlog.Write(log, "deleted", "name", "orders")
	require.Contains(t, text.String(), "level=INFO msg=deleted by=alice g.name=orders")
}
