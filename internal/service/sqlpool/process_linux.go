package sqlpool

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// processAttributes gives a worker a process group, which Ctrl-C does not reach and whose threads can be reniced at once.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// lowerPriority makes a worker yield the CPU to the server, and be the first that the kernel kills for memory.
func lowerPriority(pid int) error {
	return errors.Join(renice(pid), os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte("1000"), 0))
}

// residentBytes returns the memory of a process without its mapped files, or 0 if it has exited.
func residentBytes(pid int) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0
	}
	var size, resident, files int64
	if _, err := fmt.Sscan(string(text), &size, &resident, &files); err != nil {
		return 0
	}
	return (resident - files) * int64(os.Getpagesize())
}
