package manual

import (
	"context"
	"flag"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/docsteps"
	"github.com/tidemark-io/tidemark/interop/server"
)

var update = flag.Bool("update", false, "replace output that differs in the pages")

const (
	tutorial         = "first-steps/tutorial.md"
	postgresTutorial = "first-steps/postgres-tutorial.md"
)

// charts names the file that each tutorial ends with.
var charts = map[string]string{tutorial: "delays.png", postgresTutorial: "sales.png"}

// pages names the Python environment that each page's examples need.
var pages = map[string]string{
	tutorial:         "venv",
	postgresTutorial: "venv",

	"cli.md":                            "venv",
	"clients.md":                        "venv",
	"developing/embedding.md":           "venv",
	"first-steps/concepts.md":           "venv",
	"metrics.md":                        "venv",
	"operations.md":                     "venv",
	"reference/console-api.md":          "venv",
	"reference/debezium-events.md":      "venv",
	"reference/duckdb.md":               "venv",
	"reference/formats.md":              "venv",
	"running-it/erasure.md":             "venv",
	"tables/debezium.md":                "venv",
	"tables/files.md":                   "venv",
	"tables/filters.md":                 "venv",
	"tables/flight.md":                  "venv",
	"tables/go.md":                      "venv",
	"tables/http.md":                    "venv",
	"tables/iceberg.md":                 "venv-duckdb-oldest",
	"tables/ingest-errors.md":           "venv",
	"tables/ingest.md":                  "venv",
	"tables/sql-tables.md":              "venv",
	"tables/plain-views.md":             "venv",
	"tables/views.md":                   "venv",
	"topics/consumer-groups.md":         "venv",
	"topics/object-topics.md":           "venv",
	"topics/scheduled-delivery.md":      "venv",
	"topics/schemas.md":                 "venv",
	"topics/share-groups.md":            "venv",
	"topics/storage.md":                 "venv",
	"topics/tiered-storage.md":          "venv",
	"topics/transactions.md":            "venv",
	"when-it-breaks/durability.md":      "venv",
	"when-it-breaks/recovery.md":        "venv",
	"when-it-breaks/troubleshooting.md": "venv",
}

// binary is the absolute path of the server.
var binary string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tidemark-manual-")
	if err != nil {
		log.Fatal(err)
	}
	install, err := server.Installed()
	if err != nil {
		log.Fatal(err)
	}
	binary, err = server.BuildTidemark(install, dir)
	if err != nil {
		log.Fatal(err)
	}
	if err := os.Setenv("XDG_DATA_HOME", dir); err != nil { // where `tidemark sql install` writes
		log.Fatal(err)
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

func TestTheExamplesPrintWhatThePagesShow(t *testing.T) {
	t.Parallel()
	for page, environment := range pages {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			r := newReader(t, environment)
			if page == postgresTutorial {
				r.providePostgres()
			}
			r.follow(filepath.Join(r.root, "docs", page))
			if chart := charts[page]; chart != "" {
				require.FileExists(t, filepath.Join(r.dir, chart))
			}
		})
	}
}

func TestCommandsExplainRareCases(t *testing.T) {
	t.Parallel()
	newReader(t, "venv").follow(filepath.Join("testdata", "rare.md"))
}

// reader is somebody at a terminal, with a server whose data directory is ./tidemark-data.
type reader struct {
	t      *testing.T
	server *server.Server
	root   string // of the repository
	dir    string
	env    []string
	// The pages name the default addresses, and the server has free ports.
	toServer, toPage []string // pairs of old and new text
	// functions are defined in the shell before each command.
	functions string
}

// newReader takes the name of a Python environment, which the server's SQL workers use too, and further flags of the server.
func newReader(t *testing.T, environment string, flags ...string) *reader {
	install, err := server.Installed()
	require.NoError(t, err)
	pythonBin := install.Path(environment, "bin")
	dir := t.TempDir()
	data := filepath.Join(dir, "tidemark-data")
	require.NoError(t, os.Mkdir(data, 0o755))
	s, err := server.NewTidemark(server.TidemarkOptions{
		Dir: data, Binary: binary, Args: append([]string{"--sql-python", filepath.Join(pythonBin, "python")}, flags...),
	})
	require.NoError(t, err)
	require.NoError(t, s.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, s.Kill()) })

	const kafka, flight, web = "127.0.0.1:9092", "127.0.0.1:9123", "127.0.0.1:9180"
	return &reader{
		t: t, server: s, root: install.Root(), dir: dir,
		env: append(os.Environ(), "TZ=UTC", "PATH="+filepath.Dir(binary)+":"+pythonBin+":"+os.Getenv("PATH"),
			"PYTHONPATH="+filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1",
			"TIDEMARK_SERVER="+s.Addr(), "TIDEMARK_FLIGHT="+s.FlightAddr(), "TIDEMARK_REGISTRY=http://"+s.HTTPAddr()+"/registry"),
		toServer: []string{kafka, s.Addr(), flight, s.FlightAddr(), web, s.HTTPAddr()},
		toPage:   []string{s.Addr(), kafka, s.FlightAddr(), flight, s.HTTPAddr(), web, dir, "/home/ana"},
	}
}

func (r *reader) follow(page string) {
	text, err := os.ReadFile(page)
	require.NoError(r.t, err)
	lines := strings.Split(string(text), "\n")
	steps := docsteps.Steps(lines)
	require.NotEmpty(r.t, steps)

	updated := slices.Clone(lines)
	for _, step := range steps {
		printed := r.do(step)
		if docsteps.Shows(step.Output, printed) {
			continue
		}
		if !*update {
			r.t.Fatalf("line %d: %s\nshows:\n%s\nbut printed:\n%s",
				step.Line, step.Code, strings.Join(step.Output, "\n"), strings.Join(printed, "\n"))
		}
		at := step.Line + len(updated) - len(lines)
		updated = slices.Replace(updated, at, at+len(step.Output), printed...)
	}
	if !slices.Equal(lines, updated) {
		require.NoError(r.t, os.WriteFile(page, []byte(strings.Join(updated, "\n")), 0o644))
	}
}

// export matches a command that sets a variable for the later ones, each of which has a shell of its own.
var export = regexp.MustCompile(`^export (\w+=[\w:/@.-]+)$`)

// do takes a step, and returns the lines that the reader sees.
func (r *reader) do(step docsteps.Step) []string {
	out, err := r.execute(step)
	// A page may show a command that fails. Its message is then compared like any output.
	if step.Kind != docsteps.Shell || out == "" {
		require.NoError(r.t, err, "%s\n%s", step.Code, out)
	}
	if step.Kind == docsteps.Setup || out == "" {
		return nil
	}
	return strings.Split(strings.TrimSuffix(strings.NewReplacer(r.toPage...).Replace(out), "\n"), "\n")
}

// execute returns what a step prints, and how it has failed.
func (r *reader) execute(step docsteps.Step) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*time.Minute)
	defer cancel()
	code := strings.NewReplacer(r.toServer...).Replace(step.Code)
	if m := export.FindStringSubmatch(code); m != nil {
		r.env = append(r.env, m[1])
	}
	var command *exec.Cmd
	switch step.Kind {
	case docsteps.Stop:
		return "", r.server.Stop(ctx)
	case docsteps.Kill:
		return "", r.server.Kill()
	case docsteps.Start:
		return "", r.server.Start(ctx)
	case docsteps.Python:
		command = exec.CommandContext(ctx, "sh", "-c", `exec python -c "$0"`, code)
	case docsteps.Go:
		command = exec.CommandContext(ctx, r.compile(code))
	default:
		command = exec.CommandContext(ctx, "sh", "-c", r.functions+code)
	}
	command.Dir = r.dir
	command.Env = r.env
	command.WaitDelay = time.Second
	// Python's libraries may log warnings at any time, so only what a script prints itself is shown.
	run := command.CombinedOutput
	if step.Kind == docsteps.Python {
		command.Stderr = r.t.Output()
		run = command.Output
	}
	out, err := run()
	require.NoError(r.t, ctx.Err(), "%s\n%s", code, out)
	return string(out), err
}

// compile builds a Go program against the packages of this repository, and returns the path of its binary.
func (r *reader) compile(code string) string {
	program := filepath.Join(r.t.TempDir(), "example")
	require.NoError(r.t, os.WriteFile(program+".go", []byte(code), 0o644))
	out, err := exec.CommandContext(r.t.Context(), "go", "build", "-o", program, program+".go").CombinedOutput()
	require.NoError(r.t, err, "%s", out)
	return program
}
