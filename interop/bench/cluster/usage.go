package main

import (
	"errors"
	"os"

	"github.com/tidemark-io/tidemark/interop/proc"
)

// usage is what processes have used, together.
type usage struct {
	cpuSeconds    float64
	reads, writes float64 // system calls, of files and sockets
	wakeUps       float64 // how often a thread went to sleep by itself
	peakMiB       float64 // resident, of the largest process, since proc.ResetPeak

	diskBytes, flushes float64 // that the disk of the temporary directory was sent, by any process
}

func (u usage) since(before usage) usage {
	u.cpuSeconds -= before.cpuSeconds
	u.reads -= before.reads
	u.writes -= before.writes
	u.wakeUps -= before.wakeUps
	u.diskBytes -= before.diskBytes
	u.flushes -= before.flushes
	return u
}

func usageOf(pids []int) (u usage, err error) {
	disk, err := proc.DiskWritesOf(os.TempDir())
	if err != nil {
		return u, err
	}
	u.diskBytes = float64(disk.Bytes)
	u.flushes = float64(disk.Flushes)
	for _, pid := range pids {
		cpu, cpuErr := proc.CPU(pid)
		memory, memoryErr := proc.MemoryOf(pid)
		activity, activityErr := proc.ActivityOf(pid)
		if err := errors.Join(cpuErr, memoryErr, activityErr); err != nil {
			return u, err
		}
		u.cpuSeconds += cpu.Seconds()
		u.reads += float64(activity.Reads)
		u.writes += float64(activity.Writes)
		u.wakeUps += float64(activity.WakeUps)
		u.peakMiB = max(u.peakMiB, float64(memory.Peak)/(1<<20))
	}
	return u, nil
}
