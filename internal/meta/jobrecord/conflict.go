package jobrecord

import (
	"errors"

	"github.com/tidemark-io/tidemark/internal/meta"
)

type conflictError struct{ error }

func (c conflictError) Unwrap() error { return c.error }

// Conflict marks an error which says that a record was changed since it was read. Its text and its kind stay.
func Conflict(err error) error { return conflictError{err} }

// RetryConflicts calls attempt until its result is neither a [Conflict] nor a [meta.ConfigConflict]. Each attempt must read the
// metadata again. It needs no delay: a node that has applied its own refused command has also applied the change that came first.
func RetryConflicts(attempt func() error) error {
	for {
		err := attempt()
		_, isMarked := errors.AsType[conflictError](err)
		if !isMarked && !errors.Is(err, meta.ConfigConflict) {
			return err
		}
	}
}
