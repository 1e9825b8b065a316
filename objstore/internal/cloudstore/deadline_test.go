package cloudstore

import (
	"net/http"
	"net/http/httptrace"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAContinueThatIsReadAfterTheBodyWasSentIsNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		call := timeout(time.Second).attempt(t.Context(), 8<<20)
		defer call.end()
		trace := httptrace.ContextClientTrace(call)
		trace.GetConn("store")
		trace.WroteRequest(httptrace.WroteRequestInfo{})
		trace.GotFirstResponseByte()
		require.NoError(t, trace.Got1xxResponse(http.StatusContinue, nil))
		<-time.After(2 * time.Second)
		require.Error(t, call.Err())
	})
}
