package admin

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIdleConnectionsAreEvictedAndRunningRequestsAreNot(t *testing.T) {
	entered, proceed := make(chan struct{}), make(chan struct{})
	server := New(Options{Status: fixedStatus{}, MaxPendingConnections: 2, Metrics: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(entered)
		<-proceed
	})})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	served := make(chan error)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() { require.NoError(t, errors.Join(server.Shutdown(context.Background()), <-served)) })
	send := func(request string) net.Conn {
		c, err := net.Dial("tcp", l.Addr().String())
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		_, err = io.WriteString(c, request)
		require.NoError(t, err)
		return c
	}
	requireOK := func(c net.Conn) {
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusOK, resp.StatusCode)
	}
	const health = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n"

	running := send("GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
	<-entered
	idle := send(health + "\r\n")
	requireOK(idle)
	for range 8 {
		send("")
	}
	close(proceed)
	requireOK(running)
	requireOK(send(health + "Authorization: Bearer " + strings.Repeat("t", 40_000) + "\r\n\r\n"))
	_, _ = io.WriteString(idle, health+"\r\n") // it may fail already
	_, err = http.ReadResponse(bufio.NewReader(idle), nil)
	require.Error(t, err)
}
