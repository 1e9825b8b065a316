package server

import "os/exec"

// Machine is a network namespace of `ip netns` and its address, at which a server has its default ports. The zero value is this machine.
type Machine struct{ Namespace, Host string }

// command returns a command that runs another on the machine.
func (m Machine) command(local *exec.Cmd) *exec.Cmd {
	if m.Namespace == "" {
		return local
	}
	entered := exec.Command("nsenter", append([]string{"--net=/run/netns/" + m.Namespace}, local.Args...)...)
	entered.Env = local.Env
	return entered
}
