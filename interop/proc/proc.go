// Package proc reads the CPU time, memory and activity of running processes on Linux, for all benchmarks.
package proc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// CPU returns the user and system time of some processes together, including that of their ended threads. It reads their CPU
// clocks, because the ticks of /proc/PID/stat are too coarse for short measurements.
func CPU(pids ...int) (sum time.Duration, _ error) {
	for _, pid := range pids {
		clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) computes it
		var used unix.Timespec
		if err := unix.ClockGettime(clock, &used); err != nil {
			return 0, fmt.Errorf("CPU time of process %d: %w", pid, err)
		}
		sum += time.Duration(used.Nano())
	}
	return sum, nil
}

// CompilerCPU returns the CPU time of each running compiler thread of some JVMs, by the thread's directory. Other processes have none.
func CompilerCPU(pids ...int) map[string]time.Duration {
	used := map[string]time.Duration{}
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is valid
		for _, thread := range threads {
			name, _ := os.ReadFile(thread + "/comm") // the thread may have ended
			if !strings.Contains(string(name), "CompilerThre") {
				continue
			}
			var running time.Duration
			stat, _ := os.ReadFile(thread + "/schedstat")
			if _, err := fmt.Sscan(string(stat), &running); err == nil {
				used[thread] = running
			}
		}
	}
	return used
}

// TreeCPU is the [CPU] of a process and all its descendants, running or ended.
func TreeCPU(pid int) (time.Duration, error) {
	const tick = 10 * time.Millisecond
	children := Children(pid)
	stat, statErr := read(pid, procfs.Proc.Stat)
	sum, err := CPU(pid)
	if err := errors.Join(statErr, err); err != nil {
		return 0, err
	}
	sum += time.Duration(stat.CUTime+stat.CSTime) * tick
	for _, child := range children {
		used, err := TreeCPU(child)
		if err != nil {
			return TreeCPU(pid) // the child has just ended, so its time is now in its parent's total
		}
		sum += used
	}
	return sum, nil
}

// Children returns the ids of the running children of a process.
func Children(pid int) []int {
	children := []int{}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // the thread may have ended
		for field := range strings.FieldsSeq(string(text)) {
			child, _ := strconv.Atoi(field) // the kernel wrote it
			children = append(children, child)
		}
	}
	return children
}

// Memory is the resident memory of a process, in bytes.
type Memory struct {
	Resident int64
	Files    int64 // the part of Resident that is mapped from files, such as the program's
	Peak     int64 // the most since the process started, or since [ResetPeak]
}

// MemoryOf returns the memory of a process.
func MemoryOf(pid int) (Memory, error) {
	status, err := read(pid, procfs.Proc.NewStatus)
	return Memory{Resident: int64(status.VmRSS), Files: int64(status.RssFile), Peak: int64(status.VmHWM)}, err
}

// ResetPeak lowers the peak memory of some processes to what they have now.
func ResetPeak(pids ...int) (err error) {
	const residentPeak = "5"
	for _, pid := range pids {
		err = errors.Join(err, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte(residentPeak), 0))
	}
	return err
}

// Activity is what a process has open, and what it has done since its start.
type Activity struct {
	Descriptors, Threads int
	Reads, Writes        int64 // system calls, on files and sockets
	WakeUps              int64 // voluntary context switches of the running threads
}

// ActivityOf returns the activity of a process.
func ActivityOf(pid int) (Activity, error) {
	descriptors, descriptorsErr := read(pid, procfs.Proc.FileDescriptorsLen)
	calls, callsErr := read(pid, procfs.Proc.IO)
	threads, threadsErr := procfs.AllThreads(pid)
	a := Activity{Descriptors: descriptors, Threads: len(threads), Reads: int64(calls.SyscR), Writes: int64(calls.SyscW)}
	for _, thread := range threads {
		status, _ := thread.NewStatus() // it may have ended
		a.WakeUps += int64(status.VoluntaryCtxtSwitches)
	}
	return a, errors.Join(descriptorsErr, callsErr, threadsErr)
}

func read[T any](pid int, file func(procfs.Proc) (T, error)) (none T, _ error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return none, err
	}
	return file(p)
}
