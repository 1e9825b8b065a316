package command

import (
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheDemoServesTheConsoleWithSampleDataUntilInterrupted(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	out, errs, stop := background(t, "demo", "--console", "--records", "1")
	out.waitFor(t, "Ctrl-C ends it")
	url := regexp.MustCompile(`http://\S+`).FindString(out.String())
	for call, want := range map[string]string{"topic/record?name=orders&offset=0": "customer-", "tables": "city_totals", "groups": "billing"} {
		require.Eventually(t, func() bool {
			resp, err := http.Get(url + "/api/v1/" + call)
			if err != nil {
				return false
			}
			defer func() { _ = resp.Body.Close() }()
			text, err := io.ReadAll(resp.Body)
			return err == nil && strings.Contains(string(text), want)
		}, time.Minute, 50*time.Millisecond, call)
	}
	require.Equal(t, ExitOK, stop(), errs.String())
	require.NotContains(t, out.String(), "the sample data has stopped")
	left, err := os.ReadDir(os.TempDir())
	require.NoError(t, err)
	require.Empty(t, left)
}
