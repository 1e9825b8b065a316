package tails

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tidemark-io/tidemark/vfs"
)

// mapSlab returns a slab, and what to pass to unmapSlab. It is outside the Go heap, where it would let as much garbage
// accumulate, and in a huge page if there is one, which a direct write pins at a fraction of the cost.
func mapSlab() (slab, mapping []byte) {
	mapping, err := unix.Mmap(-1, 0, 2*slabBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return vfs.AlignedBuffer(slabBytes), nil
	}
	skip := int(-uintptr(unsafe.Pointer(&mapping[0])) % slabBytes)
	slab = mapping[skip : skip+slabBytes]
	_ = unix.Madvise(slab, unix.MADV_HUGEPAGE) // only a hint
	return slab, mapping
}

func unmapSlab(mapping []byte) {
	if mapping != nil {
		_ = unix.Munmap(mapping) // it fails only for what was not mapped
	}
}
