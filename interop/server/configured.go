package server

import (
	"os"
	"os/exec"
)

// NewCommand prepares a tidemark command that runs until it is stopped, such as a server whose addresses are in its settings. Use
// [Server.Launch]: [Server.Start] does not know where to ask.
func NewCommand(binary string, args ...string) *Server {
	s := &Server{name: "tidemark", binary: binary}
	s.command = func() *exec.Cmd {
		command := exec.Command(s.binary, args...)
		command.Env = withoutSettings(os.Environ())
		return command
	}
	return s
}
