package gctune

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	hugePageBytes = 2 << 20

	// hotBytes is how much of the heap gets huge pages. Go takes the lowest free address, so the objects of requests are at its start.
	hotBytes = 64 << 20

	// A range becomes a huge page only if it lacks at most this much. So the process grows by a quarter of hotBytes at most.
	maxMissingBytes = hugePageBytes / 4

	collapseInterval = time.Second
	// retryInterval follows a failure, after which the kernel may have compacted memory in vain.
	retryInterval = time.Minute
)

// firstObject is allocated before main begins, and so lies near the start of the heap.
var firstObject = make([]byte, os.Getpagesize())

var startHugePages sync.Once

// UseHugePages keeps the start of the heap in huge pages, for the life of the process, where Linux gives them only on request. A small
// request touches many pages once each, and in a virtual machine the translation of their addresses is costly.
//
// The runtime splits such a page when it returns a part to the system, so the work is repeated after collections. An idle process has
// few of those.
func UseHugePages() {
	startHugePages.Do(func() {
		mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled") // a kernel may have none
		size, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size")
		if bytes.Contains(mode, []byte("[madvise]")) && string(size) == "2097152\n" {
			collapseAfterCollection()
		}
	})
}

func collapseAfterCollection() {
	runtime.AddCleanup(new(*byte), func(struct{}) { go collapseHeap() }, struct{}{})
}

func collapseHeap() {
	start := uintptr(unsafe.Pointer(&firstObject[0])) &^ (hugePageBytes - 1)
	for isNearlyResident(start - hugePageBytes) {
		start -= hugePageBytes
	}
	for at := start; at < start+hotBytes; at += hugePageBytes {
		if !isNearlyResident(at) {
			continue
		}
		_, _, errno := unix.Syscall(unix.SYS_MADVISE, at, hugePageBytes, unix.MADV_COLLAPSE)
		switch {
		case errors.Is(errno, unix.EINVAL): // Linux before 6.1, or GODEBUG=disablethp=1
			return
		case errno != 0 && !errors.Is(errno, unix.EAGAIN): // which only says that a page was busy
			time.AfterFunc(retryInterval, collapseAfterCollection)
			return
		}
	}
	time.AfterFunc(collapseInterval, collapseAfterCollection)
}

// isNearlyResident looks at the range of one huge page. It is false for addresses that are not mapped.
func isNearlyResident(at uintptr) bool {
	pages := make([]byte, hugePageBytes/os.Getpagesize())
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, at, hugePageBytes, uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		return false
	}
	missing := 0
	for _, state := range pages {
		if state&1 == 0 {
			missing += os.Getpagesize()
		}
	}
	return missing <= maxMissingBytes
}
