package sqlsession

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

// connect returns a client of a server without tables. Each call of it sends messages, and returns the SQLSTATE of the answer or "".
func connect(t *testing.T, memory Memory) func(...pgproto3.FrontendMessage) string {
	gate := securitytest.New(t).Gate(security.Postgres, auth.Plaintext)
	s := New(Options{Gate: gate, Memory: memory, Sessions: &Sessions{}, Failed: func(string) {}, Log: slog.New(slog.DiscardHandler)})
	near, far := net.Pipe()
	var running sync.WaitGroup
	running.Go(func() { s.serve(far) })
	t.Cleanup(func() {
		require.NoError(t, near.Close())
		running.Wait()
	})
	client := pgproto3.NewFrontend(near, near)
	return func(messages ...pgproto3.FrontendMessage) (code string) {
		for _, m := range messages {
			client.Send(m)
		}
		sent := make(chan error)
		go func() { sent <- client.Flush() }() // a pipe has no buffer, and a refusal may come before the last message is read
		defer func() { require.NoError(t, <-sent) }()
		for {
			answer, err := client.Receive()
			if errors.Is(err, io.ErrUnexpectedEOF) { // the server has closed the connection
				return code
			}
			require.NoError(t, err)
			switch answer := answer.(type) {
			case *pgproto3.ErrorResponse:
				code = answer.Code
				if answer.Severity == "FATAL" {
					return code
				}
			case *pgproto3.ReadyForQuery:
				return code
			}
		}
	}
}

var logIn = &pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": "ana"}}

func usedUp(t *testing.T) *budget.Budget {
	b := budget.New(1)
	require.NoError(t, b.Acquire(t.Context(), 1))
	return b
}

func TestAConnectionIsRefusedUntilAnotherFreesItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := Memory{Connections: budget.New(connectionBytes)}
		first := connect(t, memory)
		require.Empty(t, first(logIn))
		require.Equal(t, "53300", connect(t, memory)(logIn))
		require.Empty(t, first(&pgproto3.Terminate{}))
		require.Empty(t, connect(t, memory)(logIn))
	})
}

func TestALongStatementIsRefusedWithoutMemoryAndItsSessionGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long := "select '" + strings.Repeat("x", 2*smallMessageBytes) + "'"
		messages, statements := usedUp(t), usedUp(t)
		for b, memory := range map[*budget.Budget]Memory{messages: {Messages: messages}, statements: {Statements: statements}} {
			send := connect(t, memory)
			require.Empty(t, send(logIn))
			require.Equal(t, "53200", send(&pgproto3.Parse{Name: "long", Query: long}, &pgproto3.Sync{}))
			require.Empty(t, send(&pgproto3.Parse{Name: "short", Query: "select 1"}, &pgproto3.Sync{}))
			b.Release(1)
			require.Empty(t, send(&pgproto3.Parse{Name: "long", Query: long}, &pgproto3.Sync{}))
		}
	})
}

func TestALargeResultIsRefusedWithoutMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &rows{call: &call{ctx: t.Context()}, memory: reservation{budget: usedUp(t)}}
		out := output{rows: r, yield: func(arrow.RecordBatch) bool { return true }}
		result := func(bytes int) arrow.RecordBatch {
			return arrowtest.Rows(t, arrowtest.Schema("note string"), `["`+strings.Repeat("x", bytes)+`"]`)
		}
		require.NoError(t, out.Send(result(1)))
		require.ErrorIs(t, out.Send(result(2*smallResultBytes)), errNoResultMemory)
	})
}
