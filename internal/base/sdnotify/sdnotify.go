// Package sdnotify reports a server's state to systemd, if NOTIFY_SOCKET names its socket.
package sdnotify

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// A long start-up must not look hung, so the manager is regularly asked for more time. Recovery after a crash takes as
// long as there is data to read, and a restart in the middle would only begin it again.
const (
	extendEvery = 10 * time.Second
	extendBy    = time.Minute
)

// Notifier reports to the service manager. Nothing depends on whether there is one; the first message that cannot be sent is
// logged. It is safe for concurrent use.
type Notifier struct {
	send      func(state string)
	status    atomic.Value // string
	stop      context.CancelFunc
	extending sync.WaitGroup
}

// Start asks for more start-up time until Ready or Close.
func Start(log *slog.Logger) *Notifier {
	var warned sync.Once
	return start(func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			warned.Do(func() { log.Warn("the service manager cannot be reached", "error", err) })
		}
	})
}

func start(send func(state string)) *Notifier {
	ctx, stop := context.WithCancel(context.Background())
	n := &Notifier{send: send, stop: stop}
	n.status.Store("starting")
	n.extending.Go(func() {
		for {
			send(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\nSTATUS=%s", extendBy.Microseconds(), n.status.Load()))
			select {
			case <-ctx.Done():
				return
			case <-time.After(extendEvery):
			}
		}
	})
	return n
}

// Progress records the progress of start-up, to be sent with the next request for time.
func (n *Notifier) Progress(phase string, done, total int) {
	if total > 0 {
		phase = fmt.Sprintf("%s: %d of %d", phase, done, total)
	}
	n.status.Store(phase)
}

// Ready reports that clients are served.
func (n *Notifier) Ready() {
	n.Close()
	n.send(daemon.SdNotifyReady + "\nSTATUS=serving")
}

// Stopping reports that the server is stopping.
func (n *Notifier) Stopping() { n.send(daemon.SdNotifyStopping + "\nSTATUS=stopping") }

// Close stops asking for time. It may be called more than once.
func (n *Notifier) Close() {
	n.stop()
	n.extending.Wait()
}
