package clientauth

import (
	"net/http"
	"net/url"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// HTTP returns a client that logs in at the HTTP listener behind a URL, and nowhere else. The URL's scheme decides on TLS.
func (s *Settings) HTTP(server *url.URL) *http.Client {
	transport := &http.Transport{TLSClientConfig: s.tlsConfig(), DialContext: network.Dial}
	if s.user == "" && s.token == nil {
		return &http.Client{Transport: transport}
	}
	login := *s
	login.TLS = server.Scheme == "https"
	return &http.Client{Transport: loginTransport{transport, callCredentials{&login}, server}}
}

type loginTransport struct {
	next        http.RoundTripper
	credentials callCredentials
	server      *url.URL
}

// RoundTrip implements http.RoundTripper. A login in the URL takes precedence.
func (t loginTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != t.server.Scheme || r.URL.Host != t.server.Host || r.Header.Get("Authorization") != "" {
		return t.next.RoundTrip(r)
	}
	headers, err := t.credentials.GetRequestMetadata(r.Context(), t.server.String())
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", headers["authorization"])
	return t.next.RoundTrip(r)
}
