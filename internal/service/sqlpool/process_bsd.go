//go:build unix && !linux

package sqlpool

import "syscall"

func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

func lowerPriority(pid int) error { return renice(pid) }

// residentBytes is unknown here, which leaves DuckDB's own limit.
func residentBytes(int) int64 { return 0 }
