package command

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/internal/testing/ports"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// secretMarker is also valid as base64, which Azure's keys must be.
const secretMarker = "PLANTEDSECRETMARKER0"

// outputWithin runs a command for at most some seconds, and returns all that it has written.
func outputWithin(t *testing.T, seconds time.Duration, args ...string) string {
	ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
	defer cancel()
	all := newLockedBuffer()
	Main(ctx, args, Streams{In: strings.NewReader(""), Out: all, Err: all})
	return all.String()
}

func fileWith(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(name, []byte(text), 0o700))
	return name
}

func assertNoSecretIn(t *testing.T, dir string) {
	assert.NoError(t, filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(name)
		assert.False(t, strings.Contains(string(data), secretMarker), name)
		return err
	}))
}

func TestNoOutputShowsACredential(t *testing.T) {
	sweep.OnlyWhole(t)
	closed := ports.Addr(t)
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_MAX_ATTEMPTS": "1",
		"AWS_ENDPOINT_URL": "http://" + closed, "AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "",
		"GCE_METADATA_HOST": closed, "AZURE_STORAGE_ACCOUNT": "account",
	} {
		t.Setenv(name, value)
	}
	t.Run("at a start", func(t *testing.T) { plantAtAStart(t, closed) })
	t.Run("in a running server", func(t *testing.T) { plantInARunningServer(t, closed) })
}

func plantAtAStart(t *testing.T, closed string) {
	azure := "--store=azblob://box?protocol=http&localemu=true&domain=" + closed
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		_, _ = fmt.Fprintf(w, "<Error><Code>InvalidToken</Code><Message>%s</Message></Error>", r.Header.Get("X-Amz-Security-Token"))
	}))
	defer echo.Close()
	for name, c := range map[string]struct {
		flag      string
		variables []string
		cause     string
	}{
		"Azure's SAS":           {azure, []string{"AZURE_STORAGE_SAS_TOKEN=sv=1&sig=" + secretMarker}, "refused"},
		"Azure's malformed SAS": {azure, []string{"AZURE_STORAGE_SAS_TOKEN=sig=" + secretMarker + "\n"}, "invalid"},
		"Azure's key":           {azure, []string{"AZURE_STORAGE_KEY=" + secretMarker}, "refused"},
		"Azure's connection string": {azure, []string{
			"AZURE_STORAGE_CONNECTION_STRING=BlobEndpoint=http://" + closed + ";SharedAccessSignature=sv=1&sig=" + secretMarker,
		}, "refused"},
		"a SAS in the URL": {azure + "&sig=" + secretMarker, []string{"AZURE_STORAGE_KEY=a2V5"}, "unknown query parameter"},
		"S3's keys": {"--store=s3://b?endpoint=" + echo.URL, []string{
			"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=" + secretMarker, "AWS_SESSION_TOKEN=" + secretMarker,
		}, "InvalidToken"},
		"S3's web identity": {"--store=s3://b", []string{
			"AWS_ROLE_ARN=arn:aws:iam::1:role/r", "AWS_WEB_IDENTITY_TOKEN_FILE=" + fileWith(t, secretMarker), "AWS_ENDPOINT_URL_STS=" + echo.URL,
		}, "AssumeRoleWithWebIdentity"},
		"S3's credential process": {"--store=s3://b", []string{
			"AWS_CONFIG_FILE=" + fileWith(t, "[default]\ncredential_process = echo "+secretMarker),
		}, "parse failed"},
		"a password in S3's endpoint": {"--store=s3://b?anonymous=true&endpoint=http://user:" + secretMarker + "@" + closed, nil, "refused"},
		"Google's account": {"--store=gs://b", []string{"GOOGLE_APPLICATION_CREDENTIALS=" + fileWith(t, fmt.Sprintf(
			`{"type": "authorized_user", "client_id": "id", "client_secret": %q, "refresh_token": %[1]q, "token_uri": "http://%s"}`, secretMarker, closed,
		))}, "gs://b"},
		"etcd's user":              {"--meta-url=etcd://" + closed + "/c", []string{"TIDEMARK_META_USER=user:" + secretMarker}, "etcd"},
		"a password in etcd's URL": {"--meta-url=etcd://user:" + secretMarker + "@" + closed + "/c", nil, "etcd"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, variable := range c.variables {
				key, value, _ := strings.Cut(variable, "=")
				t.Setenv(key, value)
			}
			dir, all := t.TempDir(), newLockedBuffer()
			listeners := []string{"--kafka-listen", ports.Addr(t), "--flight-listen", "off", "--postgres-listen", "off", "--http-listen", "off"}
			var commands sync.WaitGroup
			for _, command := range [][]string{
				append([]string{"config", "--data-dir", dir}, listeners...), append([]string{"doctor", "--data-dir", t.TempDir()}, listeners...),
				append([]string{"serve", "--data-dir", dir}, listeners...), {"recover", "--data-dir", t.TempDir()},
			} {
				commands.Go(func() { _, _ = io.WriteString(all, outputWithin(t, 12, append(command, c.flag)...)) })
			}
			commands.Wait()
			assert.Contains(t, all.String(), c.cause)
			assert.NotContains(t, all.String(), secretMarker)
			assertNoSecretIn(t, dir)
		})
	}
}

func plantInARunningServer(t *testing.T, closed string) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", secretMarker)
	store := fakes3.New(fakes3.Options{}).Start(t)
	source, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"), kfake.EnableSASL(), kfake.Superuser("PLAIN", "user", secretMarker))
	require.NoError(t, err)
	closeSource := sync.OnceFunc(source.Close)
	defer closeSource()
	dir, kafka, flight, web := t.TempDir(), ports.Addr(t), ports.Addr(t), ports.Addr(t)
	withPassword := "://user:" + secretMarker + "@" + closed
	out, log, stop := serving(t, "--data-dir", dir, "--kafka-listen", kafka, "--flight-listen", flight, "--postgres-listen", "off", "--http-listen", web,
		"--store", "s3://b?endpoint="+store.Endpoint(), "--lake-catalog", "http"+withPassword+"/catalog", "--trace-endpoint", "http"+withPassword,
		"--trace-sample-ratio", "1", "--mirror-secret", secretMarker)
	t.Setenv("TIDEMARK_SERVER", kafka)
	t.Setenv("TIDEMARK_FLIGHT", flight)
	login := fileWith(t, fmt.Sprintf("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nbasic.auth.user.info=user:%s\n"+
		"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"user\" password=%[1]q;\n", secretMarker))
	all := done(t, "", "mirror", "create", "m", "--from", source.ListenAddrs()[0], "--source-config", login, "--topics", "orders")
	all += done(t, "city\nBergen\n", "write", "trips", "--create", "--lake", "--lake-freshness", "1s")
	all += done(t, "", "table", "sync", "trips")
	all += outputWithin(t, 10, "mirror", "create", "n", "--from", source.ListenAddrs()[0], "--source-config", login, "--topics", "none",
		"--schemas-from", "http://"+closed)
	refused := outputWithin(t, 20, "capture", "create", "c", "--from", "postgres://user@"+closed+"/db", "--tables", "*",
		"--source-password-file", fileWith(t, secretMarker))
	require.Contains(t, refused, "refused")
	all += refused + outputWithin(t, 20, "capture", "create", "c", "--from", "postgres"+withPassword+"/db", "--tables", "*")
	all += done(t, "city\nOsaka\n", "write", "trips")

	closeSource()
	log.waitFor(t, "cannot be mirrored")
	log.waitFor(t, "catalog=http://"+closed)
	store.Refuse(fakes3.Failing(http.StatusForbidden, "InvalidAccessKeyId"))
	log.waitFor(t, "InvalidAccessKeyId")
	for _, command := range []string{"table purge trips", "table describe trips", "mirror describe m", "mirror list", "capture list", "jobs"} {
		all += outputWithin(t, 15, strings.Fields(command)...)
	}
	for _, path := range []string{"/readyz", "/metrics"} {
		response, err := http.Get("http://" + web + path)
		require.NoError(t, err)
		body, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		all += string(body)
	}
	store.Refuse(nil)
	stop()
	all += out.String() + log.String()
	for line := range strings.Lines(all) {
		assert.NotContains(t, line, secretMarker)
	}
	assertNoSecretIn(t, dir)
	for _, key := range store.Keys() {
		data, _ := store.Object(key)
		assert.False(t, strings.Contains(string(data), secretMarker), key)
	}
}
