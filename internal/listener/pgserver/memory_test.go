package pgserver

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

// connect returns a client of a server without tables. Each call of it sends messages, and returns the SQLSTATE of the answer or "".
func connect(t *testing.T, memory Memory, statements *budget.Budget) func(...pgproto3.FrontendMessage) string {
	gate := securitytest.New(t).Gate(security.Postgres, auth.Plaintext)
	sessions := sqlsession.New(sqlsession.Options{StatementMemory: statements})
	s := New(Options{Gate: gate, Memory: memory, Sessions: sessions, Failed: func(string) {}, Log: slog.New(slog.DiscardHandler)})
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
		first := connect(t, memory, nil)
		require.Empty(t, first(logIn))
		require.Equal(t, "53300", connect(t, memory, nil)(logIn))
		require.Empty(t, first(&pgproto3.Terminate{}))
		require.Empty(t, connect(t, memory, nil)(logIn))
	})
}

func TestALongStatementIsRefusedWithoutMemoryAndItsSessionGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long := "select '" + strings.Repeat("x", 2*smallMessageBytes) + "'"
		messages, statements := usedUp(t), usedUp(t)
		for b, memory := range map[*budget.Budget]struct{ messages, statements *budget.Budget }{messages: {messages: messages}, statements: {statements: statements}} {
			send := connect(t, Memory{Messages: memory.messages}, memory.statements)
			require.Empty(t, send(logIn))
			require.Equal(t, "53200", send(&pgproto3.Parse{Name: "long", Query: long}, &pgproto3.Sync{}))
			require.Empty(t, send(&pgproto3.Parse{Name: "short", Query: "select 1"}, &pgproto3.Sync{}))
			b.Release(1)
			require.Empty(t, send(&pgproto3.Parse{Name: "long", Query: long}, &pgproto3.Sync{}))
		}
	})
}
