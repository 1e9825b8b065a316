package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// PostgreSQL is a running server of Debian's installation. The superuser "postgres" needs no password, and the role "reader" does.
type PostgreSQL struct {
	*Server
	Host, Port string
	Programs   string // the directory of psql and the other clients
}

// StartPostgreSQL starts a server with logical replication, without fsync, and with further settings of the form NAME=VALUE. The
// caller closes it.
func StartPostgreSQL(ctx context.Context, settings ...string) (*PostgreSQL, error) {
	addr, err := FreeAddr()
	if err != nil {
		return nil, err
	}
	return StartPostgreSQLAt(ctx, addr, settings...)
}

// StartPostgreSQLAt is [StartPostgreSQL] at a loopback address.
func StartPostgreSQLAt(ctx context.Context, addr string, settings ...string) (_ *PostgreSQL, err error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // the pattern is valid
	if len(found) == 0 {
		return nil, errors.New("postgresql: it is not installed, run interop/setup.sh")
	}
	// PostgreSQL refuses to run as root, and another user cannot enter the caller's directories.
	dir, err := os.MkdirTemp("", "tidemark-postgresql-")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = os.RemoveAll(dir)
		}
	}()
	if os.Geteuid() == 0 {
		if err := os.Chown(dir, nobody, nobody); err != nil {
			return nil, err
		}
	}
	p := &PostgreSQL{Server: &Server{name: "postgresql", addr: addr, dataDir: dir}, Programs: filepath.Dir(found[len(found)-1])}
	p.Host, p.Port, _ = strings.Cut(addr, ":")
	if out, err := p.asOwner("initdb", "-D", dir, "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync", "-A", "trust").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("postgresql: initdb: %w\n%s", err, out)
	}
	const rules = "host all reader 127.0.0.0/8 scram-sha-256\nhost all postgres 127.0.0.0/8 trust\n"
	if err := os.WriteFile(filepath.Join(dir, "pg_hba.conf"), []byte(rules), 0o600); err != nil {
		return nil, err
	}
	args := []string{"-D", dir, "-p", p.Port, "--listen_addresses=" + p.Host, "--unix_socket_directories=", "--wal_level=logical", "--fsync=off", "--shared_buffers=32MB"}
	for _, setting := range settings {
		args = append(args, "--"+setting)
	}
	p.command = func() *exec.Cmd { return p.asOwner("postgres", args...) }
	p.ask = func(ctx context.Context) error {
		return exec.CommandContext(ctx, filepath.Join(p.Programs, "pg_isready"), "-h", p.Host, "-p", p.Port, "-U", "postgres").Run()
	}
	return p, p.Start(ctx)
}

// nobody is the user and group of a server that root starts.
const nobody = 65534

func (p *PostgreSQL) asOwner(program string, args ...string) *exec.Cmd {
	command := exec.Command(filepath.Join(p.Programs, program), args...)
	if os.Geteuid() == 0 {
		// A change of user clears the signal that ends the server with its parent.
		flags := []string{fmt.Sprint("--reuid=", nobody), fmt.Sprint("--regid=", nobody), "--clear-groups", "--pdeathsig=QUIT"}
		command = exec.Command("setpriv", append(flags, command.Args...)...)
	}
	command.Dir = p.dataDir
	return command
}

// Close ends the server at once and removes its data. Unlike [Server.Kill] it lets the server free its shared memory.
func (p *PostgreSQL) Close() error {
	signalErr := p.cmd.Process.Signal(syscall.SIGQUIT)
	ctx, cancel := context.WithTimeout(context.Background(), startLimit)
	defer cancel()
	_, err := p.Wait(ctx)
	return errors.Join(signalErr, err, os.RemoveAll(p.dataDir))
}
