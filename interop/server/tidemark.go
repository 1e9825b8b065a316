package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// TidemarkOptions configures a tidemark server.
type TidemarkOptions struct {
	// Dir holds the data. It must exist.
	Dir string
	// Binary is the program; see [BuildTidemark].
	Binary string
	// Args are flags of `tidemark serve` beyond the data directory and the listeners.
	Args []string
	// OpenFiles is how many descriptors the process may have; 0 leaves what it inherits.
	OpenFiles int
	// FlightProtocol is empty, or a prefix of the Flight listener such as SASL_SSL://.
	FlightProtocol string
	// Addr is the HOST:PORT of the Kafka listener; the default is a free one.
	Addr string
	// WorkDir is the working directory of the process; the default is the caller's.
	WorkDir string
	Machine Machine

	plain string // PLAINTEXT://, to keep the Kafka and HTTP listeners open beside secured ones
}

// BuildTidemark builds the program of the tree around this module into dir and returns its path. If INTEROP_BINARY names
// one that is built already, it returns that.
func BuildTidemark(in Install, dir string) (string, error) {
	if built := os.Getenv("INTEROP_BINARY"); built != "" {
		return built, nil
	}
	binary := filepath.Join(dir, "tidemark")
	build := exec.Command("go", "build", "-o", binary, "./cmd/tidemark")
	build.Dir = in.Root()
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("tidemark: build: %w\n%s", err, out)
	}
	return binary, nil
}

var errNotReady = errors.New(`it has not printed "ready"`)

// NewTidemark prepares a tidemark server. It does not start it.
func NewTidemark(o TidemarkOptions) (*Server, error) {
	addr, err := FreeAddr()
	if err != nil {
		return nil, fmt.Errorf("tidemark: %w", err)
	}
	addr = cmp.Or(o.Addr, addr)
	web, err := FreeAddr()
	if err != nil {
		return nil, fmt.Errorf("tidemark: %w", err)
	}
	flight, err := FreeAddr()
	if err != nil {
		return nil, fmt.Errorf("tidemark: %w", err)
	}
	if host := o.Machine.Host; host != "" {
		addr, web, flight = host+":9092", host+":9180", host+":9123"
	}
	// The ports are chosen here, not by the server, so that a restart uses the same addresses.
	args := append([]string{"serve", "--data-dir", o.Dir, "--kafka-listen", o.plain + addr, "--http-listen", o.plain + web, "--flight-listen", o.FlightProtocol + flight}, o.Args...)
	s := &Server{name: "tidemark", addr: addr, http: web, flight: flight, dataDir: o.Dir, binary: o.Binary}
	s.ask = func(ctx context.Context) error {
		if !s.IsReady() {
			return errNotReady
		}
		return namesItself(addr)(ctx)
	}
	s.command = func() *exec.Cmd {
		command := exec.Command(s.binary, args...)
		if o.OpenFiles > 0 {
			script := fmt.Sprintf(`ulimit -n %d && exec "$@"`, o.OpenFiles)
			command = exec.Command("sh", append([]string{"-c", script, "sh", s.binary}, args...)...)
		}
		command = o.Machine.command(command)
		command.Dir = o.WorkDir
		command.Env = withoutSettings(os.Environ())
		return command
	}
	return s, nil
}

// withoutSettings drops the environment variables of tidemark's configuration, so that a developer's own settings do not
// change what is tested.
func withoutSettings(env []string) []string {
	return slices.DeleteFunc(slices.Clone(env), func(v string) bool { return strings.HasPrefix(v, "TIDEMARK_") })
}
