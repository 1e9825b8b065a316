package compat

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// requireKept fails for each name that list found in a release and does not find in the current version.
func requireKept(t *testing.T, listing string, atLeast int, list func(version) []string) {
	t.Helper()
	t.Parallel()
	now := list(current)
	for _, released := range releases {
		t.Run(released.name, func(t *testing.T) {
			lines := released.listing(t, listing+".txt", func() []byte {
				return []byte(strings.Join(slices.Compact(slices.Sorted(slices.Values(list(released)))), "\n"))
			})
			before := strings.Split(string(lines), "\n")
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
		call := func(method, path, body string) (int, string, string) {
			request, err := http.NewRequestWithContext(deadline(t), method, "http://"+s.HTTPAddr()+path, strings.NewReader(body))
			require.NoError(t, err)
			response, err := http.DefaultClient.Do(request)
			require.NoError(t, err)
			text, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			return response.StatusCode, response.Header.Get("Content-Type"), string(text)
		}
		// Kafka clients are served a moment before the server reports that it is ready.
		for status, ctx := 0, deadline(t); status != http.StatusOK; {
			require.NoError(t, ctx.Err())
			status, _, _ = call("GET", "/readyz", "")
		}
		for _, r := range [][3]string{
			{"GET", "/"}, {"GET", "/healthz"}, {"GET", "/readyz"}, {"GET", "/status"}, {"GET", "/metrics"},
			{"GET", "/loglevel"}, {"PUT", "/loglevel", "debug"}, {"GET", "/groupmetrics"}, {"PUT", "/groupmetrics", "group"},
			{"GET", "/debug/pprof/"}, {"GET", "/debug/pprof/cmdline"}, {"GET", "/debug/pprof/symbol"},
			{"GET", "/debug/pprof/profile?seconds=1"}, {"GET", "/debug/pprof/trace?seconds=0.01"},
		} {
			status, contentType, text := call(r[0], r[1], r[2])
			assert.Equal(t, http.StatusOK, status, r)
			found = append(found, r[0]+" "+r[1]+" "+contentType)
			if pattern := names[r[1]]; pattern != nil {
				for _, name := range pattern.FindAllString(text, -1) {
					found = append(found, r[1]+" "+name)
				}
			}
		}
		return found
	})
}
