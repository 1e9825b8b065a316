// Package sqlserver runs statements, for every listener. [Server.Run] decides who answers one: package sqlwrite for a write of constants
// or a definition, the table service for a simple selection, and otherwise a worker. It keeps no state between statements.
//
// What differs between clients is their [Binding]. A [Query] is one in DuckDB's dialect, as Flight SQL, HTTP and the console send it.
// Package sqlsession has the binding of PostgreSQL's clients.
//
// A selection is simple only if its filter has one of a few forms in which DuckDB selects the same rows. Constants that DuckDB
// would change are thus refused in one place, the Python package.
package sqlserver

import (
	"errors"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// Server is safe for concurrent use. [tableservice.KindOf] classifies the errors of its methods.
type Server struct {
	tables  *tableservice.Service
	workers *sqlpool.Pool     // nil if they are turned off
	writes  *sqlwrite.Service // nil if the server only reads
	quotas  *quota.Limiter
}

// Options configure [New].
type Options struct {
	Tables *tableservice.Service
	// Workers may be nil. The server then answers only the statements of [sqlquery].
	Workers *sqlpool.Pool
	// Writes stores the rows of statements. With nil, the server only reads.
	Writes *sqlwrite.Service
	// Quotas are what the rows of workers count against. It may be nil.
	Quotas *quota.Limiter
}

// New returns a server.
func New(o Options) *Server {
	return &Server{tables: o.Tables, workers: o.Workers, writes: o.Writes, quotas: o.Quotas}
}

// Writes returns [Options.Writes].
func (s *Server) Writes() *sqlwrite.Service { return s.writes }

// HasWorkers reports whether the server runs more than the statements of [sqlquery] and [sqlwrite.Parse].
func (s *Server) HasWorkers() bool { return s.workers != nil }

// ForwardsStatements reports whether the workers of another node may get them.
func (s *Server) ForwardsStatements() bool { return s.workers != nil && !s.workers.IsAvailable() }

func invalid(format string, args ...any) error {
	return tableservice.Errorf(tableservice.Invalid, format, args...)
}

// classified gives the mistakes in a statement their kind.
func classified(err error) error {
	if errors.Is(err, sqlquery.ErrInvalid) || errors.Is(err, filter.ErrInvalid) {
		return invalid("%v", err)
	}
	return err
}
