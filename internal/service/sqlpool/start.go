package sqlpool

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/sqlpool/sqlenv"
	"github.com/tidemark-io/tidemark/python"
)

// bootstrap runs the module that confines the process, which arrives with the settings.
const bootstrap = `import json, sys; s = json.loads(sys.stdin.buffer.readline()); exec(s["sources"]["` + startModule + `"]); main(s)  # tidemark SQL worker`

// The modules that run by themselves, as keys of [sources].
const (
	startModule = "tidemark/_server/worker/start.py"
	probeModule = "tidemark/_server/worker/probe.py"
)

// environment is all that a worker has. The home directory does not exist, so no library finds settings or credentials.
var environment = []string{"HOME=/nonexistent", "TZ=UTC", "OPENBLAS_NUM_THREADS=1", "GRPC_VERBOSITY=NONE"}

// interpreter is what probeModule prints.
type interpreter struct {
	Executable string   `json:"executable"`
	Minor      int      `json:"minor"`
	Packages   []string `json:"packages"`
	Missing    []string `json:"missing"`
}

// settings is the first line that a worker reads.
type settings struct {
	Sources  map[string]string `json:"sources"`
	Packages []string          `json:"packages"`
	Socket   string            `json:"socket"`
	Memory   int64             `json:"memory"`
}

// sandbox says which of the kernel's restrictions a worker is under.
type sandbox struct {
	Landlock bool `json:"landlock"`
	Seccomp  bool `json:"seccomp"`
}

// sources returns the text of each module of the Python package, by its path from "tidemark/" on.
func sources() (map[string]string, error) {
	all := map[string]string{}
	err := fs.WalkDir(python.Files, "src", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := python.Files.ReadFile(name)
		all[strings.TrimPrefix(name, "src/")] = string(text)
		return err
	})
	return all, err
}

// python returns the interpreter for the next worker.
func (p *Pool) python() string {
	if p.o.Python == defaultPython {
		return cmp.Or(sqlenv.Installed(), defaultPython)
	}
	return p.o.Python
}

func (p *Pool) startError(python, reason string) error {
	return &StartError{Python: python, Reason: reason, isChosen: p.o.Python != defaultPython}
}

// errKilledAtStart is no [StartError], since the interpreter may be fine: the kernel kills processes when memory runs out.
var errKilledAtStart = errors.New("the SQL worker was killed while it started")

// wasKilled takes the result of waiting for a process.
func wasKilled(err error) bool {
	exit, hasExited := errors.AsType[*exec.ExitError](err)
	if !hasExited {
		return false
	}
	status, isKnown := exit.Sys().(syscall.WaitStatus)
	return isKnown && status.Signal() == syscall.SIGKILL
}

// probe asks an interpreter where it and its packages are. Only this process, which sees no statement, has the server's
// environment: version managers and a user's own packages need it. Nothing is cached, so installing needs no restart.
func (p *Pool) probe(ctx context.Context, name, script string) (found interpreter, _ error) {
	var stderr lastLine
	command := exec.CommandContext(ctx, name, "-c", script)
	command.Stderr = &stderr
	command.WaitDelay = time.Second
	out, err := command.Output()
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return found, p.startError(name, "is not installed")
	}
	if wasKilled(err) {
		return found, errKilledAtStart
	}
	if err != nil {
		return found, p.startError(name, "failed: "+cmp.Or(stderr.String(), err.Error()))
	}
	out = bytes.TrimSpace(out)
	if json.Unmarshal(out[bytes.LastIndexByte(out, '\n')+1:], &found) != nil {
		return found, p.startError(name, "is not Python")
	}
	if found.Minor < sqlenv.OldestMinorVersion {
		return found, p.startError(name, fmt.Sprintf("is Python 3.%d", found.Minor))
	}
	if len(found.Missing) > 0 {
		return found, p.startError(name, "lacks "+strings.Join(found.Missing, " and "))
	}
	return found, nil
}

// startGrace is how long a worker may go on starting after its caller has gone. If it were killed at once, a client whose timeout is
// shorter than a start would never get an answer, however often it tried.
const startGrace = 30 * time.Second

func (p *Pool) startWithGrace(caller context.Context, user string) (*worker, error) {
	ctx, cancel := context.WithCancel(p.life)
	defer cancel()
	defer context.AfterFunc(caller, func() { time.AfterFunc(startGrace, cancel) })()
	w, err := p.start(ctx, user)
	p.noteStart(ctx, err)
	return w, err
}

// start returns a worker that is connected, confined and ready for a request.
func (p *Pool) start(ctx context.Context, user string) (*worker, error) {
	modules, err := sources()
	if err != nil {
		return nil, err
	}
	name := p.python()
	found, err := p.probe(ctx, name, modules[probeModule])
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "tidemark-sql-")
	if err != nil {
		return nil, fmt.Errorf("SQL workers need a writable temporary directory; mount one on /tmp, or set TMPDIR: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // an empty directory does no harm
	address, err := filepath.Abs(filepath.Join(dir, "s"))
	if err != nil {
		return nil, err
	}
	socket, err := new(net.ListenConfig).Listen(ctx, "unix", address)
	if err != nil {
		return nil, fmt.Errorf("the socket of a SQL worker needs a TMPDIR with a short path: %w", err)
	}
	defer func() { _ = socket.Close() }() // admit may have closed it
	w, err := p.launch(found.Executable, user)
	if err != nil {
		return nil, p.startError(name, "failed: "+err.Error())
	}
	defer context.AfterFunc(ctx, w.stop)()
	p.running.Go(func() { p.listener.admit(socket, w) })
	confined, err := w.greet(settings{Sources: modules, Packages: found.Packages, Socket: address, Memory: p.o.Memory})
	if err != nil {
		w.kill()
		if wasKilled(w.exit) && w.stderr.String() == "" {
			return nil, fmt.Errorf("%w: %w", errKilledAtStart, err)
		}
		return nil, p.startError(name, "failed: "+cmp.Or(w.stderr.String(), err.Error()))
	}
	if err := lowerPriority(w.pid); err != nil {
		p.o.Log.Warn("cannot lower the priority of a SQL worker", "error", err)
	}
	if !confined.Landlock || !confined.Seccomp {
		p.warnOnce.Do(func() {
			p.o.Log.Warn("SQL workers lack a sandbox of the kernel, and rely on DuckDB's settings", "landlock", confined.Landlock, "seccomp", confined.Seccomp)
		})
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.started++
	return w, nil
}

// launch starts the process.
func (p *Pool) launch(executable, user string) (*worker, error) {
	w := &worker{user: user, tooLarge: p.memoryError(), exited: make(chan struct{})}
	w.life, w.stop = context.WithCancel(p.life)
	command := exec.CommandContext(w.life, executable, "-I", "-S", "-B", "-X", "utf8", "-c", bootstrap)
	command.Env = environment
	command.Dir = string(filepath.Separator)
	command.Stderr = &w.stderr
	command.SysProcAttr = processAttributes()
	command.WaitDelay = time.Second
	started := make(chan error)
	p.running.Go(func() {
		// Linux signals the child when the thread that started it ends, so that thread must last as long.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := w.begin(command)
		started <- err
		if err == nil {
			p.remember(w)
			w.exit = command.Wait()
		}
		w.stop()
		p.forget(w)
		close(w.exited)
	})
	if err := <-started; err != nil {
		return nil, err
	}
	return w, nil
}

func (w *worker) begin(command *exec.Cmd) (err error) {
	if w.requests, err = command.StdinPipe(); err != nil {
		return err
	}
	if w.replies, err = command.StdoutPipe(); err != nil {
		return err
	}
	if err := command.Start(); err != nil {
		return err
	}
	w.pid = command.Process.Pid
	return nil
}
