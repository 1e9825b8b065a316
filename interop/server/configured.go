package server

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
)

// FreeAddrs returns a loopback HOST:PORT from which count ports in a row are free, and reserves them until the process ends.
func FreeAddrs(count int) (addr string, err error) {
	for range 100 {
		first := firstPort + rand.IntN(ports-count)
		err = nil
		for port := first; port < first+count && err == nil; port++ {
			err = reserve(fmt.Sprint("127.0.0.1:", port))
		}
		if err == nil {
			return fmt.Sprint("127.0.0.1:", first), nil
		}
	}
	return "", err
}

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
