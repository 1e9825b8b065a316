//go:build !unix

package sqlpool

import (
	"errors"
	"syscall"
)

func processAttributes() *syscall.SysProcAttr { return nil }

func lowerPriority(int) error { return errors.ErrUnsupported }

func residentBytes(int) int64 { return 0 }
