package lake

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

var (
	install server.Install
	binary  string
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tidemark-lake-")
	if err == nil {
		install, err = server.Installed()
	}
	if err == nil {
		binary, err = server.BuildTidemark(install, dir)
	}
	// With static keys no library looks for credentials elsewhere.
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": server.SeaweedAdmin().AccessKey, "AWS_SECRET_ACCESS_KEY": server.SeaweedAdmin().SecretKey,
		"AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true",
	} {
		if err == nil {
			err = os.Setenv(name, value)
		}
	}
	code := 1
	if err == nil {
		code = m.Run()
	} else {
		fmt.Fprintln(os.Stderr, err)
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

func start(t testing.TB, s *server.Server) {
	require.NoError(t, s.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, s.Kill()) })
}

func startTidemark(t testing.TB, args ...string) *server.Server {
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: binary, Args: args})
	require.NoError(t, err)
	start(t, s)
	return s
}

// enginesCommand returns a command that runs steps of lake/engines.py. env holds further variables as NAME=VALUE.
func enginesCommand(s *server.Server, env []string, steps ...string) *exec.Cmd {
	c := install.LakePython("lake/engines.py", steps...)
	c.Dir = filepath.Dir(s.DataDir()) // ClickHouse reads local files only below its working directory
	c.Env = append(os.Environ(), "TIDEMARK_SERVER="+s.Addr(), "TIDEMARK_FLIGHT="+s.FlightAddr(), "LAKE_CATALOG=http://"+s.HTTPAddr()+"/iceberg",
		"PATH="+filepath.Dir(binary)+string(os.PathListSeparator)+os.Getenv("PATH"))
	c.Env = append(c.Env, env...)
	return c
}

func run(t *testing.T, s *server.Server, env []string, steps ...string) {
	out, err := enginesCommand(s, env, steps...).CombinedOutput()
	require.NoError(t, err, "%s\n%s", out, s.Output())
}

// engines runs steps in one process, since loading the engines takes longer than many steps. After a failure it starts another.
type engines struct {
	server  *server.Server
	process *exec.Cmd
	steps   io.WriteCloser
	printed *bufio.Scanner
	stderr  bytes.Buffer
}

func (e *engines) start(t *testing.T) {
	process := enginesCommand(e.server, nil)
	e.stderr.Reset()
	process.Stderr = &e.stderr
	steps, err := process.StdinPipe()
	require.NoError(t, err)
	printed, err := process.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, process.Start())
	e.process, e.steps, e.printed = process, steps, bufio.NewScanner(printed)
}

func (e *engines) run(t *testing.T, step string) {
	if e.process == nil {
		e.start(t)
	}
	_, _ = fmt.Fprintln(e.steps, step) // stop has the reason of a failure
	for e.printed.Scan() {
		if strings.HasSuffix(e.printed.Text(), "passed "+step) {
			return
		}
		t.Log(e.printed.Text())
	}
	e.stop(t)
	t.Fatal("the script ended without an error, but before the step did")
}

func (e *engines) stop(t *testing.T) {
	if e.process == nil {
		return
	}
	_ = e.steps.Close() // Wait has the reason of a failure
	err := e.process.Wait()
	e.process = nil
	require.NoError(t, err, "%s\n%s", &e.stderr, e.server.Output())
}

func TestEnginesReadWhatFlightReadsOnTheDefaultStore(t *testing.T) {
	e := &engines{server: startTidemark(t)}
	defer e.stop(t)
	for _, step := range []string{
		"flights", "types", "partitions", "changes", "widened", "rounds", "incremental", "shared_files", "random_tables", "own_writes",
		"sorted_files", "sorted_runs", "sorted_types", "sorted_urls", "rebuilt", "nans",
	} {
		t.Run(step, func(t *testing.T) { e.run(t, step) })
	}
}

func TestEnginesReadFromS3AndThroughAnExternalCatalog(t *testing.T) {
	s3, catalog, err := server.NewSeaweedWithCatalog(install, t.TempDir())
	require.NoError(t, err)
	start(t, s3)
	bucket, err := server.MakeSeaweedBucket(t.Context(), s3.Addr(), "tidemark")
	require.NoError(t, err)
	require.NoError(t, server.MakeSeaweedWarehouse(t.Context(), s3.Addr(), "warehouse"))
	s := startTidemark(t, "--store", strings.Replace(bucket, "?", "/some/folder?", 1), "--wal.batch_interval=10ms",
		"--lake-catalog", "http://"+catalog+"?warehouse=s3://warehouse")
	run(t, s, []string{"LAKE_S3=" + s3.Addr(), "LAKE_EXTERNAL=http://" + catalog, "LAKE_WAREHOUSE=s3://warehouse"}, "changes", "external")
}

func TestEnginesReadOneTableWithVendedCredentialsAndNothingElse(t *testing.T) {
	s3, err := server.NewSeaweedWithRole(install, t.TempDir())
	require.NoError(t, err)
	start(t, s3)
	bucket, err := server.MakeSeaweedBucket(t.Context(), s3.Addr(), "tidemark")
	require.NoError(t, err)
	s := startTidemark(t, "--store", strings.Replace(bucket, "?", "/folder?", 1), "--wal.batch_interval=10ms", "--lake-role", server.SeaweedRole)
	run(t, s, []string{"LAKE_S3=" + s3.Addr()}, "vended")
}

func TestEnginesLogInAndSeeOnlyTheirTables(t *testing.T) {
	web, err := server.FreeAddr()
	require.NoError(t, err)
	s := startTidemark(t, "--http-listen", "SASL_PLAINTEXT://"+web)
	run(t, s, []string{"LAKE_CATALOG=http://" + web + "/iceberg"}, "logins")
}
