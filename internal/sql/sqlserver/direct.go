package sqlserver

import (
	"context"
	"errors"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// Writes returns the service of [Server.EnableWrites].
func (s *Server) Writes() *sqlwrite.Service { return s.writes }

// NewSession returns the default settings for a statement that writes without a worker. clientID names the client in quotas.
func (s *Server) NewSession(clientID string) sqlwrite.Session {
	admit := func(ctx context.Context, rows arrow.RecordBatch) error { return s.admit(ctx, clientID, rows) }
	return sqlwrite.Session{Zone: time.UTC, Admit: admit}
}

// OrInWorker returns err, unless that is a [*sqlwrite.DeclinedError] and inWorker finds a worker for the statement.
func OrInWorker(err error, inWorker func() error) error {
	declined, isDeclined := errors.AsType[*sqlwrite.DeclinedError](err)
	if !isDeclined {
		return err
	}
	if err := inWorker(); !hasNoWorker(err) {
		return err
	}
	return declined.Reason
}

// parseDirect returns nil unless a statement writes without a worker.
func (s *Server) parseDirect(query string, parameters []byte) *sqlwrite.Direct {
	if s.writes == nil || parameters != nil {
		return nil
	}
	if d := sqlwrite.Parse(query, false); d != nil && d.Parameters == 0 {
		return d
	}
	return nil
}

func (s *Server) executeDirect(ctx context.Context, d *sqlwrite.Direct, query string) (int64, error) {
	rows, err := s.writes.Run(ctx, d, s.NewSession(clientID(ctx)))
	err = OrInWorker(err, func() error {
		done, err := s.executeInWorker(ctx, sqlpool.Statement{Query: query}, nil, maxReturnedBytes)
		rows = done.Rows
		return err
	})
	return rows, err
}

func (s *Server) runDirect(ctx context.Context, d *sqlwrite.Direct, query string, out Output) error {
	if ctx.Value(writesKey{}) == nil {
		return ErrReadOnly
	}
	rows, err := s.executeDirect(ctx, d, query)
	if err != nil {
		return err
	}
	return (&written{Command: d.Command, Rows: rows}).send(out, out)
}
