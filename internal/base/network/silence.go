package network

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"
)

// SilenceTimeout suits most connections. TCP doubles its pause between retransmissions, and up to this time the pause stays below 4 s.
const SilenceTimeout = 10 * time.Second

// DetectSilence makes a TCP or TLS connection fail once its peer's machine has acknowledged nothing for about the timeout. By default
// it lasts for a quarter of an hour, and stays unusable for up to two minutes after the network has returned.
//
// A slow link is not affected, nor is a peer that reads slowly or not at all. Outside Linux, only a connection without unacknowledged
// data fails. The caller must close the connection.
func DetectSilence(conn net.Conn, timeout time.Duration) {
	if secured, isTLS := conn.(*tls.Conn); isTLS {
		conn = secured.NetConn()
	}
	socket, isTCP := conn.(*net.TCPConn)
	if !isTCP {
		return
	}
	// Where a kernel refuses these options, the connection works with its defaults.
	const probes = 5
	_ = socket.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: timeout / 2, Interval: timeout / 2 / probes, Count: probes})
	limitRetransmissions(socket, timeout)
}

// Transport is [http.DefaultTransport] with [DetectSilence] and [SilenceTimeout]. A timeout of requests is not enough,
// because HTTP/2 sends the next request over the same connection.
type Transport struct{}

// RoundTrip implements [http.RoundTripper].
func (Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { DetectSilence(got.Conn, SilenceTimeout) }}
	return http.DefaultTransport.RoundTrip(request.WithContext(httptrace.WithClientTrace(request.Context(), trace)))
}
