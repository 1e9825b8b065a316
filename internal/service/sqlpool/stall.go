package sqlpool

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// stallTime is how long a caller may take no rows before its worker can be given to a waiting statement.
const stallTime = 10 * time.Second

func stallError(limit time.Duration) error {
	return tableservice.Errorf(tableservice.Aborted, "the result was not read for %s while other statements waited for a worker; "+
		"run the statement again and read all its rows, or add LIMIT", units.FormatDuration(limit))
}

// yieldIfStalled offers a statement to those that wait, from the stall time on and until stop is called. end returns when the
// statement's slot is free.
func (p *Pool) yieldIfStalled(end func(cause error)) (stop func()) {
	returned := make(chan struct{})
	timer := time.AfterFunc(p.stallTime, func() {
		select {
		case p.stalled <- end:
		case <-returned:
		}
	})
	return func() {
		timer.Stop()
		close(returned)
	}
}
