package failing

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
)

// ErrPanic matches the errors that [Guard] makes of panics.
var ErrPanic = errors.New("internal error")

// Guard calls f, and turns a panic into an error after logging its stack. log may be nil.
//
// Stored batches are decoded without checking their values again, and libraries such as arrow-go panic on input that they do not
// expect. So every reader of them, and every goroutine that a job starts, needs Guard. f must release what it holds by defer.
func Guard(log *slog.Logger, f func() error) (err error) {
	defer func() {
		cause := recover()
		if cause == nil {
			return
		}
		if log != nil {
			log.Error("panic in background work", "panic", cause, "stack", string(debug.Stack()))
		}
		err = fmt.Errorf("%w: %v", ErrPanic, cause)
	}()
	return f()
}
