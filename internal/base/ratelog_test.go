package base_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/ratelog"
)

func TestLinesAreBoundedInNumberAndLengthAndTheDroppedOnesCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := ratelog.New(slog.New(slog.NewTextHandler(&out, nil)))
		for range 1000 {
			log.With("listener", "kafka").Warn("refused", "error", errors.New(strings.Repeat("x", 30_000)))
		}
		require.Equal(t, 200, strings.Count(out.String(), "\n"))
		require.Less(t, out.Len(), 200*700)
		<-time.After(time.Second)
		log.Warn("refused")
		require.Contains(t, out.String(), "msg=refused suppressed=800\n")
	})
}
