package compat

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
)

// request is a call of an HTTP route.
type request struct {
	method, path, body string
	headers            map[string]string
}

type response struct {
	status            int
	contentType, body string
}

// send repeats the request while the status is 503, because Kafka clients are served a moment before the server is ready.
func (r request) send(t *testing.T, s *server.Server) response {
	t.Helper()
	ctx := deadline(t)
	for {
		got := r.sendOnce(t, s)
		if got.status != http.StatusServiceUnavailable {
			return got
		}
		require.NoError(t, ctx.Err(), got.body)
		time.Sleep(20 * time.Millisecond)
	}
}

func (r request) sendOnce(t *testing.T, s *server.Server) response {
	t.Helper()
	call, err := http.NewRequestWithContext(deadline(t), r.method, "http://"+s.HTTPAddr()+r.path, strings.NewReader(r.body))
	require.NoError(t, err)
	for name, value := range r.headers {
		call.Header.Set(name, value)
	}
	answer, err := http.DefaultClient.Do(call)
	require.NoError(t, err)
	body, err := io.ReadAll(answer.Body)
	require.NoError(t, err)
	require.NoError(t, answer.Body.Close())
	return response{status: answer.StatusCode, contentType: answer.Header.Get("Content-Type"), body: string(body)}
}

// dial returns the current version's Flight client of a server without logins.
func dial(t *testing.T, s *server.Server) *tableclient.Client {
	client, err := tableclient.Dial(s.FlightAddr())
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// sqlPython returns a Python that has the packages of a SQL worker.
func sqlPython(t *testing.T) string {
	install, err := server.Installed()
	require.NoError(t, err)
	return install.Path("venv", "bin", "python")
}
