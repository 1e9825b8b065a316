package auditlog

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyAuditLinesPassAHigherLogLevel(t *testing.T) {
	var text strings.Builder
	log := slog.New(Keep(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelError}))).With("by", "alice").WithGroup("g")
	log.Warn("ordinary")
	require.Empty(t, text.String())
	Write(log, "deleted", "name", "orders")
	require.Contains(t, text.String(), "level=INFO msg=deleted by=alice g.name=orders")
}
