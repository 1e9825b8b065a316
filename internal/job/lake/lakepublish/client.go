package lakepublish

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/job/lake/lakeaws"
)

const (
	callTimeout      = 30 * time.Second
	maxResponseBytes = 64 << 20
)

var parameters = []string{"warehouse", "token", "scope", "oauth2-server-uri", "signing-region", "signing-name", "location"}

// client calls an Iceberg REST catalog. It is not safe for concurrent use.
type client struct {
	base, warehouse string
	// location is the URI below which the catalog is to keep its metadata files, or empty to leave that to it.
	location string
	http     *http.Client
	signer   *lakeaws.Signer // nil unless requests are signed
	// login returns a new source of tokens, and is nil for a catalog without a login.
	login  func(context.Context) oauth2.TokenSource
	token  *oauth2.Token
	routes string // the URL in front of /namespaces; empty until the catalog has told its prefix
}

// CheckURL returns an error unless text is http[s]://[CLIENT:SECRET@]HOST[/PATH] with known parameters. The error shows no secret.
func CheckURL(text string) error {
	_, err := newClient(text)
	return err
}

func newClient(text string) (*client, error) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, errors.New("expected the URL of an Iceberg REST catalog, such as https://catalog.example.com/api?warehouse=main")
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errors.New("the parameters of the URL are malformed; write % and ; as %25 and %3B")
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains(parameters, name) {
			return nil, fmt.Errorf("unknown parameter %q; there are %s", name, strings.Join(parameters, ", "))
		}
	}
	user := u.User
	u.User = nil
	u.RawQuery = ""
	u.Fragment = ""
	c := &client{base: strings.TrimSuffix(u.String(), "/"), warehouse: query.Get("warehouse"), http: &http.Client{Transport: network.Transport{}, Timeout: callTimeout}}
	c.location = strings.TrimSuffix(query.Get("location"), "/")
	signs := query.Has("signing-region") || query.Has("signing-name")
	hasLogin := user != nil || query.Has("token") || query.Has("scope") || query.Has("oauth2-server-uri")
	switch {
	case signs && (hasLogin || query.Get("signing-region") == ""):
		return nil, errors.New("AWS request signing needs signing-region, and goes with no other login")
	case signs:
		c.signer = &lakeaws.Signer{Service: cmp.Or(query.Get("signing-name"), "glue"), Region: query.Get("signing-region")}
	case user != nil && query.Has("token"):
		return nil, errors.New("give either CLIENT:SECRET@ or a token")
	case user != nil:
		secret, _ := user.Password()
		grant := clientcredentials.Config{
			ClientID: user.Username(), ClientSecret: secret, Scopes: strings.Fields(cmp.Or(query.Get("scope"), "catalog")),
			TokenURL: cmp.Or(query.Get("oauth2-server-uri"), c.base+"/v1/oauth/tokens"), AuthStyle: oauth2.AuthStyleInParams,
		}
		c.login = grant.TokenSource
	case query.Has("scope") || query.Has("oauth2-server-uri"):
		return nil, errors.New("scope and oauth2-server-uri need CLIENT:SECRET@ in the URL")
	case query.Has("token"):
		c.login = func(context.Context) oauth2.TokenSource {
			return oauth2.StaticTokenSource(&oauth2.Token{AccessToken: query.Get("token")})
		}
	}
	return c, nil
}

// statusError is a catalog's refusal.
type statusError struct {
	status  int
	message string
}

func (e *statusError) Error() string {
	return fmt.Sprintf("%d %s: %.300s", e.status, http.StatusText(e.status), e.message)
}

func hasStatus(err error, status int) bool {
	var refused *statusError
	return errors.As(err, &refused) && refused.status == status
}

// call makes a request below the catalog's prefix. request and response may be nil.
func (c *client) call(ctx context.Context, method, path string, request, response any) error {
	if c.routes == "" {
		err := c.configure(ctx)
		if err != nil {
			return err
		}
	}
	return c.send(ctx, method, c.routes+path, request, response)
}

func (c *client) configure(ctx context.Context) error {
	address := c.base + "/v1/config"
	if c.warehouse != "" {
		address += "?warehouse=" + url.QueryEscape(c.warehouse)
	}
	var config struct{ Defaults, Overrides map[string]string }
	err := c.send(ctx, http.MethodGet, address, nil, &config)
	if err != nil {
		return fmt.Errorf("reading its configuration: %v", err) // not wrapped: a 404 here is not that of a table
	}
	prefix := cmp.Or(config.Overrides["prefix"], config.Defaults["prefix"])
	c.routes = strings.TrimSuffix(c.base+"/v1/"+prefix, "/")
	return nil
}

func (c *client) send(ctx context.Context, method, address string, request, response any) error {
	var body []byte
	var err error
	if request != nil {
		body, err = json.Marshal(request)
		if err != nil {
			return err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	err = c.authorize(ctx, r, body)
	if err != nil {
		return err
	}
	answer, err := c.http.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxResponseBytes))
	if err != nil {
		return err
	}
	if answer.StatusCode == http.StatusUnauthorized {
		c.token = nil // it may have been revoked before its time
	}
	if answer.StatusCode/100 != 2 {
		var refusal struct {
			Error   struct{ Message string }
			Message string // of AWS, before the request reaches the catalog
		}
		_ = json.Unmarshal(text, &refusal) // a proxy answers in HTML
		return &statusError{answer.StatusCode, cmp.Or(refusal.Error.Message, refusal.Message)}
	}
	if response == nil {
		return nil
	}
	return json.Unmarshal(text, response)
}

func (c *client) authorize(ctx context.Context, r *http.Request, body []byte) (err error) {
	if c.signer != nil {
		return c.signer.Sign(ctx, r, body)
	}
	if c.login == nil {
		return nil
	}
	if !c.token.Valid() {
		c.token, err = c.login(context.WithValue(ctx, oauth2.HTTPClient, c.http)).Token()
		if err != nil {
			return fmt.Errorf("logging in: %w", err)
		}
	}
	c.token.SetAuthHeader(r)
	return nil
}
