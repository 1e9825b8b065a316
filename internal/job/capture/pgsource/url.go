package pgsource

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

var errNoURL = errors.New("the source must be a URL such as postgres://USER@HOST:5432/DATABASE")

// clientParameters configure an application's driver or pool, and say nothing about where its database is or how to log in.
var clientParameters = []string{
	"application_name", "ApplicationName", "client_encoding", "connect_timeout", "connection_limit", "currentSchema", "encoding", "fallback_application_name",
	"keepalives", "keepalives_count", "keepalives_idle", "keepalives_interval", "options", "pool", "pool_max_conns", "pool_timeout", "schema", "search_path",
	"socket_timeout", "statement_cache_size", "supa", "timezone", "TimeZone", "uselibpqcompat",
}

// splitURL returns a URL with a placeholder for its hosts, since net/url takes only one, and those hosts.
func splitURL(text string) (u *url.URL, hosts string, query url.Values, err error) {
	scheme, rest, found := strings.Cut(text, "://")
	if !found {
		return nil, "", nil, errNoURL
	}
	end := strings.IndexAny(rest+"/", "/?#")
	start := strings.LastIndexByte(rest[:end], '@') + 1
	u, err = url.Parse(scheme + "://" + rest[:start] + "host" + rest[end:])
	if err != nil || u.Fragment != "" {
		return nil, "", nil, errNoURL
	}
	query, err = url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, "", nil, errors.New("the parameters of the source's URL are malformed")
	}
	return u, rest[start:end], query, nil
}

// PastedURL is a URL as a provider or an application has it.
type PastedURL struct {
	// URL is for [ParseAddress], and may be shown.
	URL      string
	Password string
	// Unused names the parameters that were removed.
	Unused []string
}

// ParsePasted also takes the spellings of JDBC, SQLAlchemy, Django, Prisma and node-postgres. Its errors do not repeat the URL.
func ParsePasted(text string) (p PastedURL, err error) {
	text = strings.TrimPrefix(strings.TrimSpace(text), "jdbc:")
	u, hosts, query, err := splitURL(text)
	if err != nil {
		return p, err
	}
	scheme, _, _ := strings.Cut(u.Scheme, "+")
	if scheme == "postgis" || scheme == "pgsql" {
		scheme = "postgres"
	}
	if query.Get("pgbouncer") == "true" {
		return p, fmt.Errorf("the source's URL has pgbouncer=true; %s", poolerAdvice)
	}
	user := u.User.Username()
	p.Password, _ = u.User.Password()
	for _, name := range slices.Sorted(maps.Keys(query)) {
		value := query.Get(name)
		switch {
		case name == "user":
			user = value
		case name == "password":
			p.Password = value
		case name == "ssl" && !query.Has("sslmode"):
			query.Set("sslmode", value)
		case name == "sslrootcert" && value == "system":
			query.Set("sslmode", "verify-full")
		case name == "targetServerType":
			query.Set("target_session_attrs", value)
		case name == "channelBinding":
			query.Set("channel_binding", value)
		case name == "ssl" || name == "pgbouncer" || slices.Contains(clientParameters, name):
			p.Unused = append(p.Unused, name)
		default:
			continue
		}
		query.Del(name)
	}
	respell(query, "sslmode", map[string]string{"true": "verify-full", "1": "verify-full", "false": "disable", "0": "disable", "no-verify": "require", "allow": "prefer"})
	respell(query, "target_session_attrs", map[string]string{"master": "primary", "secondary": "standby", "preferSecondary": "prefer-standby"})
	p.URL = scheme + "://" + url.User(user).String() + "@" + hosts + u.EscapedPath()
	if len(query) > 0 {
		p.URL += "?" + query.Encode()
	}
	return p, nil
}

// respell replaces the value of a parameter by libpq's word for it.
func respell(query url.Values, name string, words map[string]string) {
	if word, found := words[query.Get(name)]; found {
		query.Set(name, word)
	}
}
