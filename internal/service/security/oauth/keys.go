package oauth

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const (
	maxKeyAge    = 5 * time.Minute // after which a withdrawn key stops working
	minFetchGap  = 5 * time.Second // so that made-up key ids cannot flood the issuer
	fetchTimeout = 5 * time.Second
	maxJWKSBytes = 1 << 20
	maxRedirects = 5
)

var errNoKeys = fmt.Errorf("%w: the server cannot fetch the issuer's keys", auth.ErrUnavailable)

// signingKey is a public key of the issuer.
type signingKey struct {
	jose.JSONWebKey
	thumbprint string // identifies it across fetches, even if its id is missing or used again
}

// keySet caches the issuer's keys. While they cannot be fetched, the last ones stay in use. A well-formed set replaces them,
// also if it is empty: that is how an issuer withdraws its only key.
type keySet struct {
	location *url.URL
	log      *slog.Logger
	current  atomic.Pointer[[]signingKey]
	tried    atomic.Pointer[time.Time] // when the last fetch ended; nil before the first

	fetching chan struct{} // a lock of fetches and of failed, for which a caller can stop waiting
	failed   bool
}

func parseLocation(text string) (*url.URL, error) {
	if u, err := url.Parse(text); err == nil {
		ip, _ := netip.ParseAddr(u.Hostname())
		if u.Scheme == "https" || u.Scheme == "file" || (u.Scheme == "http" && (ip.IsLoopback() || u.Hostname() == "localhost")) {
			return u, nil
		}
	}
	return nil, errors.New("the JWKS URL must be https://, file://, or http:// on a loopback address")
}

// find returns the keys that may have signed a token. A token with a known key never waits for another's fetch.
func (s *keySet) find(ctx context.Context, id string) ([]signingKey, error) {
	maxAge := maxKeyAge
	if keys := s.cached(id); len(keys) == 0 {
		maxAge = minFetchGap
		select {
		case s.fetching <- struct{}{}:
		case <-ctx.Done():
			return nil, errNoKeys
		}
	} else {
		select {
		case s.fetching <- struct{}{}:
		default:
			return keys, nil
		}
	}
	defer func() { <-s.fetching }()
	s.refresh(maxAge)
	keys := s.cached(id)
	if len(keys) == 0 && s.failed {
		return nil, errNoKeys
	}
	return keys, nil
}

// withdrawn reports whether a key that was in the set has left it. It does not block: keys that are too old are fetched in the
// background, since there may be no login to do it.
func (s *keySet) withdrawn(thumbprint string) bool {
	if s.olderThan(maxKeyAge) {
		select {
		case s.fetching <- struct{}{}:
			go func() {
				defer func() { <-s.fetching }()
				s.refresh(maxKeyAge)
			}()
		default:
		}
	}
	return !slices.ContainsFunc(*s.current.Load(), func(k signingKey) bool { return k.thumbprint == thumbprint })
}

func (s *keySet) olderThan(age time.Duration) bool {
	tried := s.tried.Load()
	return tried == nil || time.Since(*tried) >= age
}

// refresh fetches the keys unless that was tried within maxAge. The caller holds s.fetching.
func (s *keySet) refresh(maxAge time.Duration) {
	if !s.olderThan(maxAge) {
		return
	}
	keys, err := s.fetch(context.Background()) // other logins share the result
	s.tried.Store(new(time.Now()))
	s.failed = err != nil
	if s.failed {
		s.log.Error("cannot fetch the JWKS", "host", s.location.Host, "path", s.location.Path, "error", err)
		return
	}
	s.current.Store(&keys)
}

func (s *keySet) cached(id string) (keys []signingKey) {
	if all := s.current.Load(); all != nil {
		for _, k := range *all {
			if id == "" || k.KeyID == id {
				keys = append(keys, k)
			}
		}
	}
	return keys
}

func (s *keySet) fetch(ctx context.Context) (keys []signingKey, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	body, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	var set struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(io.LimitReader(body, maxJWKSBytes)).Decode(&set); err != nil {
		return nil, err
	}
	if set.Keys == nil {
		return nil, errors.New(`it has no list "keys"`)
	}
	for i, raw := range set.Keys {
		// RFC 7517 asks to skip keys that cannot be used.
		switch k, err := parseKey(raw); {
		case err != nil:
			s.log.Warn("a key of the JWKS is skipped", "position", i+1, "kid", k.KeyID, "error", err)
		case k.Use != "enc":
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		s.log.Warn("the JWKS has no public signing key, so every token is refused", "host", s.location.Host, "path", s.location.Path)
	}
	return keys, nil
}

// toBase64URL converts standard or padded base64, which some issuers publish against RFC 7518.
var toBase64URL = strings.NewReplacer("+", "-", "/", "_", "=", "")

// parseKey parses a public key. After an error the key has only its id.
func parseKey(raw json.RawMessage) (key signingKey, err error) {
	var fields map[string]any
	if err := json.Unmarshal(raw, &fields); err != nil {
		return key, err
	}
	for _, name := range []string{"n", "e", "x", "y", "x5t", "x5t#S256"} {
		if text, ok := fields[name].(string); ok {
			fields[name] = toBase64URL.Replace(text)
		}
	}
	normalized, _ := json.Marshal(fields) // they came from JSON
	err = key.UnmarshalJSON(normalized)
	if err == nil && !key.IsPublic() {
		err = errors.New("it is not a public key")
	}
	var thumbprint []byte
	if err == nil {
		thumbprint, err = key.Thumbprint(crypto.SHA256)
	}
	if err != nil {
		id, _ := fields["kid"].(string)
		return signingKey{KeyID: id}, err
	}
	key.thumbprint = string(thumbprint)
	return key, nil
}

func (s *keySet) open(ctx context.Context) (io.ReadCloser, error) {
	if s.location.Scheme == "file" {
		return os.Open(s.location.Path)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.location.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Close = true
	client := http.Client{Transport: network.Transport{}, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if next.URL.Scheme != "https" || len(via) > maxRedirects {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	resp, err := client.Do(req)
	if err != nil {
		return nil, errors.Unwrap(err) // without the URL, whose query may hold a secret
	}
	if resp.StatusCode != http.StatusOK {
		_ = resp.Body.Close()
		return nil, errors.New(resp.Status)
	}
	return resp.Body, nil
}
