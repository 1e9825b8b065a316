package server

import "os/exec"

// HTTPNode returns a command that runs one of the scripts in peers/http with the clients that send events.
func (in Install) HTTPNode(script string, args ...string) *exec.Cmd {
	return in.node("http", "http/"+script, args)
}

// Browser returns a command that runs one of the scripts in peers/browser with Playwright. CHROMIUM names the program.
func (in Install) Browser(script string, args ...string) (*exec.Cmd, error) {
	chromium, err := exec.LookPath("chromium")
	command := in.node("browser", "browser/"+script, args)
	command.Env = append(command.Env, "CHROMIUM="+chromium)
	return command, err
}
