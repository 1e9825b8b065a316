package server

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// StartPeer runs another system's program, such as Flink, beside a benchmark. It returns once the program has printed ready, which may
// be empty. The caller must kill it.
func StartPeer(ctx context.Context, name, ready string, args ...string) (*Server, error) {
	s := &Server{name: name, command: func() *exec.Cmd { return exec.Command(args[0], args[1:]...) }}
	s.ask = func(context.Context) error {
		if !strings.Contains(s.Output(), ready) {
			return fmt.Errorf("it has not printed %q", ready)
		}
		return nil
	}
	return s, s.Start(ctx)
}
