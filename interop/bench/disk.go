package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// directBandwidth is the limit of synced throughput: it appends to one file for d with direct writes of 8 MiB, and syncs each.
// The phase's records are KiB.
func directBandwidth(ctx context.Context, dir string, d time.Duration) (p phase, err error) {
	if err := quiesce(ctx, dir); err != nil {
		return p, err
	}
	block, err := syscall.Mmap(-1, 0, 8<<20, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE) // aligned
	if err != nil {
		return p, err
	}
	defer func() { err = errors.Join(err, syscall.Munmap(block)) }()
	copy(block, bytes.Repeat(bytes.Join(workloads[0].values(), nil), 2))
	file, err := os.OpenFile(filepath.Join(dir, "direct"), os.O_CREATE|os.O_WRONLY|syscall.O_DIRECT|syscall.O_DSYNC, 0o600)
	if err != nil {
		return p, err
	}
	for began := time.Now(); err == nil && p.elapsed < d; p.elapsed = time.Since(began) {
		_, err = file.Write(block)
		p.records += int64(len(block) / recordBytes)
	}
	return p, errors.Join(err, file.Close(), os.Remove(file.Name()))
}
