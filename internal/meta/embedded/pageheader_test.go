package embedded_test

import (
	"encoding/binary"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/tidemark-io/tidemark/internal/meta/embedded"
)

// The sweep of changed bytes takes a sample, and accepts a change that leaves the state readable. These must always be refused.
func TestVerifyRefusesACorruptPageHeader(t *testing.T) {
	path, _ := writtenLog(t)
	db, err := bbolt.Open(path, 0o600, nil) // with these options it stores the free list
	require.NoError(t, err)
	require.NoError(t, db.Close())
	whole, err := os.ReadFile(path)
	require.NoError(t, err)

	// pages.go describes the layout.
	field := func(at int) int { return int(binary.LittleEndian.Uint64(whole[at:])) }
	pageSize := int(binary.LittleEndian.Uint32(whole[24:]))
	newer := 0
	if field(pageSize+64) > field(64) {
		newer = pageSize
	}
	root, freelist := field(newer+32)*pageSize, field(newer+48)*pageSize
	for want, at := range map[string]int{
		"checksum does not match":   newer + 72,
		"says that it is page":      root,
		"neither branch nor leaf":   root + 8,
		"not that of the free list": freelist + 8,
	} {
		corrupt := slices.Clone(whole)
		corrupt[at] ^= 0x40
		require.NoError(t, os.WriteFile(path, corrupt, 0o600))
		require.ErrorContains(t, embedded.Verify(path), want)
	}
}
