package sqlserver

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// commandKey marks the schema of a write's result.
const commandKey = "tidemark.command"

// ErrReadOnly refuses a statement that writes, before it has stored anything, if its context is not from [WithWrites].
var ErrReadOnly = sqlpool.ErrReadOnly

type writesKey struct{}

// WithWrites allows the statements of a context to write, with the rights of its session. The caller must not repeat one that
// fails, since it may have stored rows.
func WithWrites(ctx context.Context) context.Context {
	return context.WithValue(ctx, writesKey{}, true)
}

// CommandOf returns a command such as INSERT for the schema of a write's result, and "" for that of a query. A write's
// result is one row with the number of rows as an int64, and is sent once they are durable. With RETURNING it is that of a query.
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

// OpenWrite begins a statement whose rows the client has computed.
func (s *Server) OpenWrite(ctx context.Context, r sqlwrite.Request, schema *arrow.Schema) (sqlwrite.Statement, error) {
	if s.writes == nil {
		return nil, ErrReadOnly
	}
	return s.writes.Open(ctx, r, schema)
}

// Execute runs a statement that writes, with or without [WithWrites], and returns the number of its rows. It refuses a query.
func (s *Server) Execute(ctx context.Context, statement sqlpool.Statement) (rows int64, _ error) {
	done, err := s.execute(ctx, statement, nil, maxReturnedBytes)
	return done.Rows, err
}

// execute refuses a statement whose RETURNING gives more than some bytes.
func (s *Server) execute(ctx context.Context, statement sqlpool.Statement, batch *Batch, maxReturned int) (written, error) {
	if d := s.parseDirect(statement.Query, statement.Parameters); d != nil {
		rows, err := s.executeDirect(ctx, d, statement.Query)
		return written{Command: d.Command, Rows: rows}, err
	}
	done, err := s.executeInWorker(ctx, statement, batch, maxReturned)
	return done, (&needsWorker{reason: invalid(sqlquery.Supported)}).refusal(err)
}

func (s *Server) executeInWorker(ctx context.Context, statement sqlpool.Statement, batch *Batch, maxReturned int) (written, error) {
	if err := sqlquery.CheckText(statement.Query); err != nil {
		return written{}, classified(err)
	}
	if s.workers == nil {
		return written{}, errWorkersOff
	}
	done, err := s.runOrWrite(ctx, statement, batch, noQuery{}, maxReturned)
	if err != nil {
		return written{}, err
	}
	return *done, nil
}

type noQuery struct{}

var errNoWrite = invalid("the statement is a query, and was sent as an update")

func (noQuery) Begin(*arrow.Schema) error    { return errNoWrite }
func (noQuery) Send(arrow.RecordBatch) error { return errNoWrite }

// runOrWrite sends the result of a query to out and returns nil, or stores the rows of a write. batch may be nil.
func (s *Server) runOrWrite(ctx context.Context, statement sqlpool.Statement, batch *Batch, out Output, maxReturned int) (done *written, err error) {
	run := func(ctx context.Context, attempt *sqlwrite.Attempt) error {
		w := &workerOutput{server: s, ctx: ctx, attempt: attempt, query: out, maxReturned: maxReturned}
		err := s.workers.RunOrWrite(ctx, statement, w, w.beginWrite)
		if batch == nil {
			statement.Lease.Release() // before the commit, since a rebuild may take long
		}
		if w.write == nil {
			return err
		}
		done = &written{Command: w.request.Command, Returned: w.returned}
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

// written is the outcome of a statement that has written.
type written struct {
	Command  string        `json:"command"`
	Rows     int64         `json:"rows"`
	Returned *returnedRows `json:"returned,omitempty"`
}

func resultOfWrite(command string) *arrow.Schema {
	marks := arrow.NewMetadata([]string{commandKey}, []string{command})
	return arrow.NewSchema([]arrow.Field{{Name: "count", Type: arrow.PrimitiveTypes.Int64}}, &marks)
}

// send gives the rows of RETURNING to result, or else the count to out.
func (w *written) send(result, out Output) error {
	if w.Returned != nil {
		return w.Returned.send(result)
	}
	schema := resultOfWrite(w.Command)
	if err := out.Begin(schema); err != nil {
		return err
	}
	count := array.NewInt64Builder(memory.DefaultAllocator)
	count.Append(w.Rows)
	return out.Send(array.NewRecordBatch(schema, []arrow.Array{count.NewArray()}, 1))
}
