package sqlpool

import (
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
)

// stallTime is how long a caller may take no rows before its worker can be given to a waiting statement.
const stallTime = 10 * time.Second

func stallError(limit time.Duration) error {
	return tableservice.Errorf(tableservice.Aborted, "the result was not read for %s while other statements waited for a worker; "+
		"run the statement again and read all its rows, or add LIMIT", units.FormatDuration(limit))
}

// yieldingOutput ends its statement when a call has blocked for the pool's stall time, and another statement waits.
type yieldingOutput struct {
	pool *Pool
	out  Output
	// end returns when the statement's slot is free.
	end func(cause error)
}

func (y yieldingOutput) Begin(schema *arrow.Schema) error {
	defer y.watch()()
	return y.out.Begin(schema)
}

func (y yieldingOutput) Send(rows arrow.RecordBatch) error {
	defer y.watch()()
	return y.out.Send(rows)
}

// watch offers the statement to those that wait, from the stall time on and until stop is called.
func (y yieldingOutput) watch() (stop func()) {
	returned := make(chan struct{})
	timer := time.AfterFunc(y.pool.stallTime, func() {
		select {
		case y.pool.stalled <- y.end:
		case <-returned:
		}
	})
	return func() {
		timer.Stop()
		close(returned)
	}
}
