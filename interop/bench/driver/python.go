package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/tidemark-io/tidemark/interop/proc"
	"github.com/tidemark-io/tidemark/interop/server"
)

// request is what a script sends through peers/bench/rig.py. Requests and answers are lines of JSON on its descriptor 3.
type request struct {
	Op   string
	PID  int
	Data string   // the data directory of a new Tidemark
	Args []string // the flags of a new Tidemark, the settings of a new PostgreSQL, or a peer's name and command
	// Released makes a new Tidemark the last release.
	Released bool
}

type answer struct {
	Result any
	Error  string
}

type startedServer struct {
	server *server.Server
	kill   func() error
}

// session has the servers of one script.
type session struct {
	install server.Install
	binary  string
	running map[int]startedServer // by process id
}

// RunPython runs a script, and answers its requests for servers and for the CPU time and memory of processes. Then it kills the
// servers that the script has left. binary is the tidemark program. The script prints to this process's output, unless its Stdout is set.
func RunPython(ctx context.Context, in server.Install, binary string, script *exec.Cmd) error {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "driver"), os.NewFile(uintptr(pair[1]), "script")
	script.ExtraFiles = []*os.File{theirs}
	script.Env = append(script.Environ(), "TIDEMARK="+binary, "INTEROP_CACHE="+in.Path(), "PYTHONDONTWRITEBYTECODE=1",
		"PYTHONPATH="+filepath.Join(in.Root(), "python", "src"))
	script.Stderr = os.Stderr
	if script.Stdout == nil {
		script.Stdout = os.Stdout
	}
	if err := errors.Join(script.Start(), theirs.Close()); err != nil {
		return errors.Join(err, ours.Close())
	}
	defer context.AfterFunc(ctx, func() { _ = script.Process.Signal(os.Interrupt) })()
	d := session{install: in, binary: binary, running: map[int]startedServer{}}
	d.serve(ctx, ours)
	err = errors.Join(ours.Close(), script.Wait())
	for pid := range d.running {
		err = errors.Join(err, d.kill(pid))
	}
	return err
}

// serve answers until the connection fails, as it does when the script ends.
func (d session) serve(ctx context.Context, connection *os.File) {
	requests, answers := json.NewDecoder(connection), json.NewEncoder(connection)
	for {
		var r request
		if requests.Decode(&r) != nil {
			return
		}
		result, err := d.do(ctx, r)
		a := answer{Result: result}
		if err != nil {
			a.Error = err.Error()
		}
		if answers.Encode(a) != nil {
			return
		}
	}
}

func (d session) do(ctx context.Context, r request) (any, error) {
	switch r.Op {
	case "free_address":
		return server.FreeAddr()
	case "last_release":
		releases, err := server.Releases(d.install)
		if err != nil {
			return nil, err
		}
		last := releases[len(releases)-1]
		return last, last.Build(d.install)
	case "start_tidemark":
		program, err := Env{Install: d.install, Binary: d.binary}.Program(r.Released)
		if err != nil {
			return nil, err
		}
		s, err := server.NewTidemark(server.TidemarkOptions{Dir: r.Data, Binary: program, Args: r.Args})
		if err == nil {
			err = s.Start(ctx)
		}
		if err != nil {
			return nil, err
		}
		d.running[s.PID()] = startedServer{server: s, kill: s.Kill}
		return []any{s.PID(), s.Addr(), s.HTTPAddr(), s.FlightAddr()}, nil
	case "start_postgres":
		p, err := server.StartPostgreSQL(ctx, r.Args...)
		if err != nil {
			return nil, err
		}
		d.running[p.PID()] = startedServer{server: p.Server, kill: p.Close}
		return []any{p.PID(), p.Port, p.Programs}, nil
	case "start_peer":
		s, err := server.StartPeer(ctx, r.Args[0], "", r.Args[1:]...)
		if err != nil {
			return nil, err
		}
		d.running[s.PID()] = startedServer{server: s, kill: s.Kill}
		return s.PID(), nil
	case "check_running":
		return nil, d.running[r.PID].server.Alive()
	case "stop":
		s := d.running[r.PID]
		delete(d.running, r.PID)
		return nil, s.server.Stop(ctx)
	case "kill":
		return nil, d.kill(r.PID)
	case "cpu_ns":
		return proc.CPU(r.PID)
	case "tree_cpu_ns":
		return proc.TreeCPU(r.PID)
	case "children":
		return proc.Children(r.PID), nil
	case "memory":
		return proc.MemoryOf(r.PID)
	}
	return nil, fmt.Errorf("unknown request %q", r.Op)
}

// kill ends a server unless it was stopped. If the server has ended by itself, the error has its output.
func (d session) kill(pid int) error {
	s, isRunning := d.running[pid]
	if !isRunning {
		return nil
	}
	delete(d.running, pid)
	return errors.Join(s.server.Alive(), s.kill())
}
