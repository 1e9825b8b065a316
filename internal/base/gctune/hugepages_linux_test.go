package gctune

import (
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestOnlyARangeThatIsNearlyResidentIsWorthAHugePage(t *testing.T) {
	memory, err := unix.Mmap(-1, 0, hugePageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_POPULATE)
	require.NoError(t, err)
	defer func() { _ = unix.Munmap(memory) }()
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // so that the kernel does not fill it again
	at := uintptr(unsafe.Pointer(&memory[0]))
	require.NoError(t, unix.Madvise(memory[:maxMissingBytes], unix.MADV_DONTNEED))
	require.True(t, isNearlyResident(at))
	require.NoError(t, unix.Madvise(memory[:2*maxMissingBytes], unix.MADV_DONTNEED))
	require.False(t, isNearlyResident(at))
	require.False(t, isNearlyResident(0), "nothing is mapped there")
}
