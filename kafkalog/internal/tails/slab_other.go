//go:build !linux

package tails

import "github.com/tidemark-io/tidemark/vfs"

func mapSlab() (slab, mapping []byte) { return vfs.AlignedBuffer(slabBytes), nil }

func unmapSlab([]byte) {}
