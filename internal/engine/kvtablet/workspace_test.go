package kvtablet

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestOnlyLargeWritesWaitForMemoryAndRepeatedMergesCountOnce(t *testing.T) {
	r := newRig(t, "", protocol.Options{Aggregates: map[string]string{"n": "sum"}})
	wide, workspace := strings.Repeat("x", smallWriteBytes*3/4), r.options.Env.merging
	r.upsert("k n s", fmt.Sprintf(`[2,1,%q]`, wide))
	release, err := workspace.Run(t.Context(), MaxResultBytes, func(int) error { return nil })
	require.NoError(t, err)
	r.upsert("k n", `[3,1]`)

	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	large, merged := r.batch("k n", `[1,1] [2,1]`), r.counters.WrittenRows.Load()
	_, err = r.Submit(impatient, large)
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, merged, r.counters.WrittenRows.Load())

	release()
	require.NoError(t, r.submit(large).Wait(t.Context()))
	require.Equal(t, `[1,1,null] [2,2,""] [3,1,null]`, strings.ReplaceAll(r.current(), wide, ""))
	_, err = workspace.Run(t.Context(), 0, func(int) error { return ErrResultTooLarge })
	require.ErrorIs(t, err, ErrResultTooLarge)
	held, _ := workspace.memory.Used()
	require.Zero(t, held)
}
