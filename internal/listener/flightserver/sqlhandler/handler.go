// Package sqlhandler decodes the commands of Flight SQL, and encodes their answers. Package sqlserver runs the statements.
// It keeps no state: handles and tickets hold their statement, so every node serves them, also after a restart.
package sqlhandler

import (
	"bytes"
	"context"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

// Handler is safe for concurrent use. The errors of its methods are classified by [tableservice.KindOf], or have a gRPC status.
//
// Rows pass through [Handler.Query], [Handler.Bind] and [Handler.OpenIngest], and not through the library's DoGet and DoPut,
// which know neither the listener's limits nor its checks of Arrow data.
type Handler struct {
	flightsql.BaseServer
	sql    *sqlserver.Server
	tables *tableservice.Service
	info   map[flightsql.SqlInfo]any
}

// New returns a handler that reports version as Tidemark's.
func New(sql *sqlserver.Server, tables *tableservice.Service, version string) *Handler {
	h := &Handler{sql: sql, tables: tables, info: sqlInfo(version, sql.HasWorkers())}
	h.Alloc = memory.DefaultAllocator
	for id, value := range h.info {
		if err := h.RegisterSqlInfo(id, value); err != nil {
			panic(err) // a type that the protocol does not have
		}
	}
	return h
}

// Calls returns the library's dispatcher of descriptors, actions and the tickets of catalog calls.
func (h *Handler) Calls() flight.FlightServer { return flightsql.NewFlightServer(h) }

// IsCommand reports whether a descriptor's command or a ticket is one of Flight SQL: a google.protobuf.Any, which starts
// with the tag, the length and the text of its type's URL. No JSON document does.
func IsCommand(message []byte) bool {
	return len(message) > 2 && message[0] == 0x0a && bytes.HasPrefix(message[2:], []byte("type.googleapis.com/arrow.flight.protocol.sql."))
}

// CloseSession succeeds, since there is none to close. JDBC calls it.
func (*Handler) CloseSession(context.Context, *flight.CloseSessionRequest) (*flight.CloseSessionResult, error) {
	return &flight.CloseSessionResult{Status: flight.CloseSessionResultClosed}, nil
}

// ErrUnsupported refuses Substrait plans.
var ErrUnsupported = invalid("Flight SQL runs only SQL text and bulk ingest")

// ErrTransaction refuses a command that names a transaction.
var ErrTransaction = invalid("there are no transactions; connect with autocommit")

func invalid(format string, args ...any) error {
	return tableservice.Errorf(tableservice.Invalid, format, args...)
}
