//go:build !linux

package vfs

import "os"

func mayHoldBack(*os.File, int64) bool { return false }

func lastHandle(*os.File) bool { return false }
