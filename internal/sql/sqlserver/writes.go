package sqlserver

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// commandKey marks the schema of a write's result.
const commandKey = "tidemark.command"

// CommandOf returns a command such as INSERT for the schema of a write's result, and "" for a query's. A write's
// result is one row with the number of rows as an int64, and is sent once they are durable. With RETURNING it has that clause's rows instead.
func CommandOf(result *arrow.Schema) string {
	command, _ := result.Metadata().GetValue(commandKey)
	return command
}

// CommandTag returns what PostgreSQL reports for a command of [CommandOf] and its number of rows.
func CommandTag(command string, rows int64) string {
	switch command {
	case sqlwrite.Insert:
		return fmt.Sprint("INSERT 0 ", rows)
	case sqlwrite.Update, sqlwrite.Delete, sqlwrite.Merge, "COPY":
		return fmt.Sprint(command, " ", rows)
	case sqlwrite.CreateTable, sqlwrite.CreateView:
		return fmt.Sprint("SELECT ", rows)
	}
	return command
}

// NewSession returns the default settings for a statement that writes without a worker. clientID names the client in quotas.
func (s *Server) NewSession(clientID string) sqlwrite.Session {
	admit := func(ctx context.Context, rows arrow.RecordBatch) error { return s.admit(ctx, clientID, rows) }
	return sqlwrite.Session{Zone: time.UTC, Admit: admit}
}

// noQuery is the output of a statement that must be a write.
type noQuery struct{}

var errNoWrite = invalid("the statement is a query, and was sent as an update")

func (noQuery) Begin(*arrow.Schema) error    { return errNoWrite }
func (noQuery) Send(arrow.RecordBatch) error { return errNoWrite }

// runOrWrite sends the result of a query to out and returns nil, or stores the rows of a write. batch may be nil.
func (s *Server) runOrWrite(ctx context.Context, statement sqlpool.Statement, batch *batchAttempt, out Output, maxReturned int) (done *Written, err error) {
	run := func(ctx context.Context, attempt *sqlwrite.Attempt) error {
		w := &workerOutput{server: s, ctx: ctx, attempt: attempt, query: out, maxReturned: maxReturned}
		err := s.workers.RunOrWrite(ctx, statement, w, w.beginWrite)
		if batch == nil {
			statement.Lease.Release() // before the commit, since a rebuild may take long
		}
		if w.write == nil {
			return err
		}
		done = &Written{Command: w.request.Command, Returned: w.returned}
		done.Rows, err = w.write.Finish(err)
		return err
	}
	if batch == nil {
		statement.Lease = s.workers.NewLease()
		err = s.writes.Retry(ctx, statement.Lease, run)
		return done, err
	}
	statement.Lease = batch.lease
	if statement.Batch, err = batch.forWorker(); err != nil {
		return nil, err
	}
	err = run(ctx, batch.attempt)
	return done, err
}

// workerOutput passes a worker's rows to the output of a query, or to a write.
type workerOutput struct {
	server      *Server
	ctx         context.Context
	attempt     *sqlwrite.Attempt
	query       Output
	request     *workerWrite // nil for a query
	write       sqlwrite.Statement
	returned    *returnedRows // nil without RETURNING
	maxReturned int           // bytes
}

func (w *workerOutput) beginWrite(document []byte) error {
	request, err := parseWrite(document)
	w.request = &request
	return err
}

func (w *workerOutput) Begin(schema *arrow.Schema) (err error) {
	if w.request == nil {
		return w.query.Begin(schema)
	}
	if w.request.Returning != nil {
		if w.returned, err = newReturnedRows(w.request.Returning, schema, w.maxReturned); err != nil {
			return err
		}
	}
	w.write, err = w.attempt.Open(w.ctx, w.request.Request, schema)
	return err
}

func (w *workerOutput) Send(rows arrow.RecordBatch) error {
	if w.request == nil {
		return w.query.Send(rows)
	}
	if err := w.server.admit(w.ctx, clientID(w.ctx), rows); err != nil {
		return err
	}
	if w.returned != nil {
		if err := w.returned.add(rows); err != nil {
			return err
		}
	}
	return w.write.Add(rows)
}

func clientID(ctx context.Context) string {
	if ids := metadata.ValueFromIncomingContext(ctx, "client-id"); len(ids) > 0 {
		return ids[len(ids)-1]
	}
	return ""
}

// admit checks that the caller still may write, and counts rows against its quota as if it had sent them.
func (s *Server) admit(ctx context.Context, clientID string, rows arrow.RecordBatch) error {
	if err := auth.Recheck(ctx); err != nil {
		return err
	}
	client := quota.Client{User: auth.FromContext(ctx).UserName(), ID: clientID}
	var size uint64
	for _, column := range rows.Columns() {
		size += column.Data().SizeInBytes()
	}
	if pause := s.quotas.Charge(quota.Produce, client, float64(size)); pause > 0 {
		return backoff.Sleep(ctx, pause)
	}
	return nil
}

// workerWrite is what a worker says of a statement that writes.
type workerWrite struct {
	sqlwrite.Request
	// Returning is the encoded schema of RETURNING, whose values are the last columns of the rows.
	Returning []byte `json:"returning,omitempty"`
}

func parseWrite(document []byte) (request workerWrite, _ error) {
	if err := json.Unmarshal(document, &request); err != nil {
		return request, fmt.Errorf("the SQL worker sent an invalid write: %w", err)
	}
	return request, nil
}

// Written is the outcome of a statement that has written. As JSON, it is the ticket of a client of Flight SQL.
type Written struct {
	Command  string        `json:"command"`
	Rows     int64         `json:"rows"`
	Returned *returnedRows `json:"returned,omitempty"`
}

func resultOfWrite(command string) *arrow.Schema {
	marks := arrow.NewMetadata([]string{commandKey}, []string{command})
	return arrow.NewSchema([]arrow.Field{{Name: "count", Type: arrow.PrimitiveTypes.Int64}}, &marks)
}

// Send gives out the rows of RETURNING, in the types for the client of ctx, or else the count.
func (w *Written) Send(ctx context.Context, out Output) error {
	if w.Returned != nil {
		return w.Returned.send(&clientOutput{ctx: ctx, out: out})
	}
	schema := resultOfWrite(w.Command)
	if err := out.Begin(schema); err != nil {
		return err
	}
	count := array.NewInt64Builder(memory.DefaultAllocator)
	count.Append(w.Rows)
	return out.Send(array.NewRecordBatch(schema, []arrow.Array{count.NewArray()}, 1))
}
