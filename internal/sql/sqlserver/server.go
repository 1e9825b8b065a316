// Package sqlserver answers the Flight SQL commands that reach the Flight listener, with the table service and its rights.
// It answers simple selections itself, and passes other statements to a worker.
// It keeps no state: handles and tickets hold their statement, so every node serves them, also after a restart.
//
// A selection is simple only if its filter has one of a few forms in which DuckDB selects the same rows. Constants that DuckDB
// would change are thus refused in one place, the Python package.
package sqlserver

import (
	"bytes"
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// Server is safe for concurrent use. The errors of its methods are classified by [tableservice.KindOf], or have a gRPC status.
//
// Rows pass through [Server.Query], [Server.Bind] and [Server.OpenIngest], and not through the library's DoGet and DoPut,
// which know neither the listener's limits nor its checks of Arrow data.
type Server struct {
	flightsql.BaseServer
	tables  *tableservice.Service
	workers *sqlpool.Pool     // nil if they are turned off
	writes  *sqlwrite.Service // likewise
	quotas  *quota.Limiter
	info    map[flightsql.SqlInfo]any
}

// Options configure [New].
type Options struct {
	Tables *tableservice.Service
	// Version is that of Tidemark, which the server reports.
	Version string
	// Workers may be nil. The server then answers only the statements of [sqlquery].
	Workers *sqlpool.Pool
	// Writes stores the rows of statements. With nil, the server only reads.
	Writes *sqlwrite.Service
	// Quotas are what the rows of workers count against. It may be nil.
	Quotas *quota.Limiter
}

// New returns a server.
func New(o Options) *Server {
	s := &Server{tables: o.Tables, workers: o.Workers, writes: o.Writes, quotas: o.Quotas, info: sqlInfo(o.Version, o.Workers != nil)}
	s.Alloc = memory.DefaultAllocator
	for id, value := range s.info {
		if err := s.RegisterSqlInfo(id, value); err != nil {
			panic(err) // a type that the protocol does not have
		}
	}
	return s
}

// Calls returns the library's dispatcher of descriptors, actions and the tickets of catalog calls.
func (s *Server) Calls() flight.FlightServer { return flightsql.NewFlightServer(s) }

// IsCommand reports whether a descriptor's command or a ticket is one of Flight SQL: a google.protobuf.Any, which starts
// with the tag, the length and the text of its type's URL. No JSON document does.
func IsCommand(message []byte) bool {
	return len(message) > 2 && message[0] == 0x0a && bytes.HasPrefix(message[2:], []byte("type.googleapis.com/arrow.flight.protocol.sql."))
}

// CloseSession succeeds, since there is none to close. JDBC calls it.
func (*Server) CloseSession(context.Context, *flight.CloseSessionRequest) (*flight.CloseSessionResult, error) {
	return &flight.CloseSessionResult{Status: flight.CloseSessionResultClosed}, nil
}

// ErrUnsupported refuses Substrait plans.
var ErrUnsupported = invalid("Flight SQL runs only SQL text and bulk ingest")

// ErrTransaction refuses a command that names a transaction.
var ErrTransaction = invalid("there are no transactions; connect with autocommit")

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
