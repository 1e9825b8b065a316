package security

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/certs"
)

// The commands run as they are printed, except that the server listens on free loopback ports.
func TestTheFiveCommandsOfTheGuideWorkAndLeakNoSecret(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(install.Root(), "docs", "running-it", "security.md"))
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)```sh\n(.*?)\n```").FindSubmatch(page)[1]
	commands := strings.Split(strings.ReplaceAll(string(block), "\\\n", ""), "\n")
	require.Len(t, commands, 5)
	t.Chdir(t.TempDir())
	t.Setenv("PATH", filepath.Dir(binary)+":"+os.Getenv("PATH"))
	shell := func(line string) *exec.Cmd { return exec.Command("sh", "-ec", line) }

	run(t, shell(commands[0]), "")
	const anyPort = "SASL_SSL://127.0.0.1:0"
	serve := strings.Replace(strings.TrimSuffix(commands[1], "&"), "SASL_SSL://0.0.0.0:9092", anyPort, 1)
	require.Contains(t, serve, anyPort)
	printed := run(t, shell(strings.Replace(serve, " serve ", " config ", 1)), "")
	require.Regexp(t, `flight-listen +SASL_SSL://(?s:.*)postgres-listen +SASL_SSL://(?s:.*)http-listen +SASL_SSL://`, printed)
	serve += " --log-level debug --flight-listen " + anyPort + " --http-listen " + anyPort + " --postgres-listen " + anyPort
	var log, spans bytes.Buffer
	var collecting sync.Mutex
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		collecting.Lock()
		defer collecting.Unlock()
		_, _ = spans.ReadFrom(r.Body)
	}))
	defer collector.Close()
	serve += " --trace-sample-ratio 1 --trace-endpoint " + collector.URL
	server := shell("exec env " + serve)
	server.Stderr = &log
	stdout, err := server.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, server.Start())
	defer func() { _ = server.Process.Kill() }()
	banner := ""
	for lines := bufio.NewScanner(stdout); lines.Scan() && lines.Text() != "ready"; {
		banner += lines.Text() + "\n"
	}
	require.Equal(t, 4, strings.Count(banner, "ACLs enforced"), banner)
	t.Setenv("TIDEMARK_SERVER", regexp.MustCompile(`kafka +(\S+)`).FindStringSubmatch(banner)[1])
	printed += banner + run(t, shell(strings.Join(commands[2:], "\n")), "")

	alice := func(words string) *exec.Cmd { return tidemark(words + " --tls-ca cert.pem --user alice:alice-secret") }
	run(t, alice("topic create orders"), "")
	run(t, alice("produce orders"), "hello\n")
	require.Contains(t, run(t, alice("consume orders -g billing -n 1"), ""), "hello")
	fails(t, alice("acl allow alice all --cluster"), "not authorized")
	fails(t, tidemark("topic list --tls-ca cert.pem --user alice-secret:alice"), "invalid user name or password")

	cas, err := certs.LoadCAs("cert.pem")
	require.NoError(t, err)
	web := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: certs.Pool(cas)}, DisableKeepAlives: true}}
	host := regexp.MustCompile(`https://([\d.:]+)`).FindStringSubmatch(banner)[1]
	for url, want := range map[string]int{
		host + "/readyz": 200, host + "/metrics": 401, "alice:alice-secret@" + host + "/metrics": 403, "admin:admin-secret@" + host + "/metrics": 200,
	} {
		resp, err := web.Get("https://" + url)
		require.NoError(t, err)
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, want, resp.StatusCode, url)
		printed += string(body)
	}
	doctor, _ := try(shell(strings.Replace(serve, " serve ", " doctor ", 1)+" --flight-advertise 127.0.0.9:1"), "")
	require.Regexp(t, `certificate +ok +CN=localhost is valid(?s:.*)certificate name +FAIL +clients of 127.0.0.9`, doctor)

	require.NoError(t, server.Process.Signal(syscall.SIGTERM))
	require.NoError(t, server.Wait())
	for _, line := range []string{`"ACL created" by=User:admin`, `"access denied" principal=User:alice`, "authentication failed"} {
		require.Contains(t, log.String(), line)
	}
	collector.Close()
	require.Contains(t, strings.ToLower(spans.String()), "saslauthenticate")
	dump := run(t, tidemark("meta dump keys"), "")
	require.Len(t, regexp.MustCompile(`security/credential/.*\(hidden\)`).FindAllString(dump, -1), 4)
	stored, err := os.ReadFile("tidemark-data/metadata.db")
	require.NoError(t, err)
	everything := printed + doctor + log.String() + spans.String() + dump + string(stored)
	require.False(t, strings.Contains(strings.ReplaceAll(everything, "mirror-secret", ""), "-secret"), "only that setting's name may appear")
}
