package compat

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// firstListed is the oldest release whose interfaces are promised.
const firstListed = "0.10.0"

// requireKept fails for each name that list found in a release and does not find in the current version.
func requireKept(t *testing.T, listing string, atLeast int, list func(version) []string) {
	t.Helper()
	requireKeptOf(t, listing, atLeast, slices.Clone, list)
}

// requireKeptOf is [requireKept] for the names of a release that choose returns.
func requireKeptOf(t *testing.T, listing string, atLeast int, choose func([]string) []string, list func(version) []string) {
	t.Helper()
	t.Parallel()
	now := list(current)
	for _, released := range releases[indexOf(firstListed):] {
		t.Run(released.name, func(t *testing.T) {
			lines := released.listing(t, listing+".txt", func() []byte {
				return []byte(strings.Join(slices.Compact(slices.Sorted(slices.Values(list(released)))), "\n"))
			})
			before := choose(strings.Split(string(lines), "\n"))
			require.GreaterOrEqual(t, len(before), atLeast)
			require.Empty(t, slices.DeleteFunc(before, func(name string) bool { return slices.Contains(now, name) }), "removed since %s", released.name)
		})
	}
}

func TestCommandsAndFlagsAreKept(t *testing.T) {
	flag := regexp.MustCompile("^\\| `(-\\w, )?(--[\\w.-]+)")
	link := regexp.MustCompile(`\[([^]]+)\]`)
	requireKept(t, "commands", 200, func(v version) (names []string) {
		flags := map[string][]string{} // by the heading of a command or of a set of shared flags
		var heading string
		for line := range strings.Lines(v.run(t, v.binary, "reference")) {
			if strings.HasPrefix(line, "##") {
				heading = strings.Trim(line, "# \n")
				flags[heading] = []string{""}
			} else if m := flag.FindStringSubmatch(line); m != nil {
				flags[heading] = append(flags[heading], m[2], m[1]+m[2])
			} else if strings.HasPrefix(line, "Shared flags:") {
				for _, set := range link.FindAllStringSubmatch(line, -1) {
					flags[heading] = append(flags[heading], flags[set[1]]...)
				}
			}
		}
		for heading, taken := range flags {
			for _, name := range taken {
				if strings.HasPrefix(heading, "tidemark") {
					names = append(names, heading+" "+name)
				}
			}
		}
		return names
	})
}

func TestSettingsAreKept(t *testing.T) {
	requireKept(t, "settings", 40, func(v version) (names []string) {
		var settings []struct{ Key string }
		require.NoError(t, json.Unmarshal([]byte(v.run(t, v.binary, "config", "--output", "json")), &settings))
		for _, s := range settings {
			names = append(names, s.Key)
		}
		return names
	})
}

// The reference also has the metrics that an idle server does not export; a test of package observe keeps it current.
func TestMetricsKeepTheirKindAndLabels(t *testing.T) {
	requireKept(t, "metrics", 100, func(v version) []string {
		page, err := os.ReadFile(filepath.Join(v.tree, "docs", "metrics.md"))
		require.NoError(t, err)
		return regexp.MustCompile("(?m)^\\| `tidemark_[^|]+\\|[^|]+\\|[^|]+").FindAllString(string(page), -1)
	})
}

func TestHTTPRoutesAreKept(t *testing.T) {
	names := map[string]*regexp.Regexp{
		"/metrics": regexp.MustCompile(`(?m)^tidemark_\w+ `), // series with labels appear only after their first event
		"/status":  regexp.MustCompile(`"\w+":`),
		"/readyz":  regexp.MustCompile(`"\w+":`),
	}
	requireKept(t, "routes", 50, func(v version) (found []string) {
		s := v.serve(t, t.TempDir())
		require.Equal(t, http.StatusOK, request{method: "GET", path: "/readyz"}.send(t, s).status)
		for _, r := range [][3]string{
			{"GET", "/"}, {"GET", "/healthz"}, {"GET", "/readyz"}, {"GET", "/status"}, {"GET", "/metrics"},
			{"GET", "/loglevel"}, {"PUT", "/loglevel", "debug"}, {"GET", "/groupmetrics"}, {"PUT", "/groupmetrics", "group"},
			{"GET", "/debug/pprof/"}, {"GET", "/debug/pprof/cmdline"}, {"GET", "/debug/pprof/symbol"},
			{"GET", "/debug/pprof/profile?seconds=1"}, {"GET", "/debug/pprof/trace?seconds=0.01"},
		} {
			got := request{method: r[0], path: r[1], body: r[2]}.send(t, s)
			assert.Equal(t, http.StatusOK, got.status, r)
			found = append(found, r[0]+" "+r[1]+" "+got.contentType)
			if pattern := names[r[1]]; pattern != nil {
				for _, name := range pattern.FindAllString(got.body, -1) {
					found = append(found, r[1]+" "+name)
				}
			}
		}
		return append(found, describedRoutes(t, s)...)
	})
}

// describedRoutes lists the operations in a server's OpenAPI document, and their parameters.
func describedRoutes(t *testing.T, s *server.Server) (found []string) {
	type parameter struct {
		Name string
		Ref  string `json:"$ref"`
	}
	var document struct {
		Paths      map[string]map[string]struct{ Parameters []parameter }
		Components struct{ Parameters map[string]parameter }
	}
	require.NoError(t, json.Unmarshal([]byte(request{method: "GET", path: "/v0/openapi.json"}.send(t, s).body), &document))
	require.NotEmpty(t, document.Paths)
	for route, operations := range document.Paths {
		for method, operation := range operations {
			found = append(found, method+" "+route)
			for _, p := range operation.Parameters {
				if p.Ref != "" {
					p = document.Components.Parameters[strings.TrimPrefix(p.Ref, "#/components/parameters/")]
				}
				require.NotEmpty(t, p.Name, route)
				found = append(found, method+" "+route+" "+p.Name)
			}
		}
	}
	return found
}
