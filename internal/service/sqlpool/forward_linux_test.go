package sqlpool

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func TestAPoolWithoutWorkersGetsTheRepliesOfAnother(t *testing.T) {
	other := newFixture(t, Options{})
	forward := func(ctx context.Context, statement []byte, receive func([]byte) error) error {
		return other.Serve(warning.Ignore(ctx), statement, receive)
	}
	for name, o := range map[string]Options{"off": {Off: true, Forward: forward}, "no Python": {Python: "/absent/python", Forward: forward}} {
		f := newFixture(t, o)
		require.Equal(t, other.ask("alice", "pid"), f.ask("alice", "pid"), name)
		require.False(t, f.IsAvailable(), name)

		ctx, warnings := warning.Collect(f.as("alice"))
		require.NoError(t, f.Run(ctx, Statement{Query: "warn"}, onText(func(string) error {
			require.Equal(t, []string{"before"}, warnings.Take(), name)
			return nil
		})))
		require.Equal(t, []string{"after"}, warnings.Take(), name)

		described, err := f.Describe(ctx, Statement{Query: "schemas"})
		require.NoError(t, err)
		require.True(t, textSchema.Equal(described.Result), name)
		_, err = f.try("alice", "NotFoundError")
		require.Equal(t, tableservice.NotFound, tableservice.KindOf(err), name)
	}
}

func TestAPoolIsAvailableAgainOnceAWorkerStarts(t *testing.T) {
	t.Setenv("FAKE_PROBE", `{"minor": 14, "missing": ["duckdb"]}`)
	f := newFixture(t, Options{Forward: func(context.Context, []byte, func([]byte) error) error { return ErrOff }})
	f.Monitor(t.Context())
	require.False(t, f.IsAvailable())
	_, err := f.try("alice", "pid")
	require.ErrorContains(t, err, "lacks duckdb", "without another node, the error is the pool's own")

	t.Setenv("FAKE_PROBE", "")
	require.NoError(t, f.tryWorker(t.Context()))
	require.True(t, f.IsAvailable())
}

func TestTheTimeoutOfAnotherNodeIsKnownAsOne(t *testing.T) {
	text := timeoutError(time.Second).Error()
	f := newFixture(t, Options{Off: true, Forward: func(context.Context, []byte, func([]byte) error) error {
		return tableservice.Errorf(tableservice.TimedOut, "%s", text)
	}})
	_, err := f.try("alice", "pid")
	require.ErrorIs(t, err, ErrTimeout)
	require.EqualError(t, err, text)
}
