package cloudstore

import (
	"context"
	"net/http/httptrace"
	"net/textproto"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// DefaultTimeout is the default of [Options.Timeout].
const DefaultTimeout = 15 * time.Second

// MaxLibraryDelay bounds the pauses between the retries of the providers' libraries. Theirs grow to many seconds, in which the end of an
// outage would go unnoticed.
const MaxLibraryDelay = time.Second

// slowestRate is the rate, in bytes a second, that a transfer must reach. It is low because up to 64 WAL objects share a link.
const slowestRate = 64 << 10

// timeout is how long a store may take to answer. The providers' libraries wait forever by default.
type timeout time.Duration

// allowing returns the time for a call that transfers so many bytes.
func (t timeout) allowing(bytes int64) time.Duration {
	return 2*time.Duration(t) + time.Duration(bytes/slowestRate)*time.Second
}

// attempt is the context of one call. It ends when a request that was sent whole gets no answer within the timeout, or when the
// call, with the library's own retries, takes longer than its size allows.
type attempt struct {
	context.Context
	cancel        context.CancelFunc
	whole, answer *time.Timer
}

// attempt begins a call that transfers so many bytes. The caller calls end.
func (t timeout) attempt(ctx context.Context, bytes int) *attempt {
	ctx, cancel := context.WithCancel(ctx)
	allowed := t.allowing(int64(bytes))
	a := &attempt{cancel: cancel, whole: time.AfterFunc(allowed, cancel), answer: time.AfterFunc(allowed, cancel)}
	var sent atomic.Bool
	a.Context = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) {
			sent.Store(false)
			a.answer.Stop()
		},
		// Otherwise each idle connection to a machine that has vanished would cost a later call its timeout.
		GotConn: func(got httptrace.GotConnInfo) {
			network.DetectSilence(got.Conn, max(network.SilenceTimeout, time.Duration(t)*2/3))
		},
		WroteRequest: func(httptrace.WroteRequestInfo) {
			sent.Store(true)
			a.answer.Reset(time.Duration(t))
		},
		GotFirstResponseByte: func() { a.answer.Stop() },
		// The first byte may be that of "100 Continue", which is no answer, and which can be read after the whole body was sent.
		Got1xxResponse: func(int, textproto.MIMEHeader) error {
			if sent.Load() {
				a.answer.Reset(time.Duration(t))
			}
			return nil
		},
	})
	return a
}

// receive gives the call the time for a body whose size was not known before.
func (a *attempt) receive(t timeout, bytes int64) {
	a.answer.Stop()
	a.whole.Reset(t.allowing(bytes))
}

func (a *attempt) end() {
	a.whole.Stop()
	a.answer.Stop()
	a.cancel()
}
