package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// usage is what processes have used, together.
type usage struct {
	cpuSeconds    float64
	reads, writes float64 // system calls, of files and sockets
	wakeUps       float64 // how often a thread went to sleep by itself
	peakMiB       float64 // resident, of the largest process, since forgetPeaks
}

func (u usage) since(before usage) usage {
	u.cpuSeconds -= before.cpuSeconds
	u.reads -= before.reads
	u.writes -= before.writes
	u.wakeUps -= before.wakeUps
	return u
}

func usageOf(pids []int) (u usage, err error) {
	for _, pid := range pids {
		dir := fmt.Sprint("/proc/", pid)
		stat, statErr := os.ReadFile(dir + "/stat")
		calls, callsErr := os.ReadFile(dir + "/io")
		status, statusErr := os.ReadFile(dir + "/status")
		threads, threadsErr := filepath.Glob(dir + "/task/*/status")
		if err := errors.Join(statErr, callsErr, statusErr, threadsErr); err != nil {
			return u, err
		}
		const userTime, systemTime, ticksASecond = 11, 12, 100 // fields after the name
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		u.cpuSeconds += (number(fields[userTime]) + number(fields[systemTime])) / ticksASecond
		u.reads += field(calls, "syscr:")
		u.writes += field(calls, "syscw:")
		u.peakMiB = max(u.peakMiB, field(status, "VmHWM:")/1024)
		for _, thread := range threads {
			status, _ := os.ReadFile(thread) // it may have ended
			u.wakeUps += field(status, "voluntary_ctxt_switches:")
		}
	}
	return u, nil
}

// field returns the number that follows a name in a file of /proc, or 0.
func field(text []byte, name string) float64 {
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			return number(strings.Fields(rest)[0])
		}
	}
	return 0
}

func number(text string) float64 {
	n, _ := strconv.ParseFloat(text, 64) // the kernel wrote it
	return n
}

func forgetPeaks(pids []int) (err error) {
	const residentPeak = "5"
	for _, pid := range pids {
		err = errors.Join(err, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte(residentPeak), 0))
	}
	return err
}
