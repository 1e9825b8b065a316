package sqlserver

import (
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/table/tableservice"
)

// commandKey marks the schema of a write's result.
const commandKey = "tidemark.command"

// ErrReadOnly refuses a statement that writes, before it has stored anything, if its context is not from [WithWrites].
var ErrReadOnly = tableservice.Errorf(tableservice.Precondition, "the statement writes, and this call may only read")

type writesKey struct{}

// WithWrites allows the statements of a context to write, with the rights of its session. The caller must not repeat one that
// fails, since it may have stored rows.
func WithWrites(ctx context.Context) context.Context {
	return context.WithValue(ctx, writesKey{}, true)
}

// CommandOf returns INSERT, DELETE or CREATE TABLE AS for the schema of a write's result, and "" for that of a query. A write's
// result is one row with the number of rows as an int64, and is sent once they are durable.
func CommandOf(result *arrow.Schema) string {
	command, _ := result.Metadata().GetValue(commandKey)
	return command
}

// CommandTag returns what PostgreSQL reports for a command of [CommandOf] and its number of rows.
func CommandTag(command string, rows int64) string {
	switch command {
	case "INSERT":
		return fmt.Sprint("INSERT 0 ", rows)
	case "DELETE":
		return fmt.Sprint("DELETE ", rows)
	}
	return fmt.Sprint("SELECT ", rows)
}
