package logtablet

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

func TestVerifiedBatchesAreForgottenOnceNoCacheHasThem(t *testing.T) {
	var v verified
	for base := range int64(8) {
		v.add(base, make(arrowbatch.Batch, minRememberedBytes))
		runtime.GC()
	}
	require.LessOrEqual(t, len(v.copies), 3)
}
