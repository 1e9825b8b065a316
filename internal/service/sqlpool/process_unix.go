//go:build unix

package sqlpool

import (
	"errors"
	"syscall"
)

// niceness gives a worker about a tenth of a core that the server wants too.
const niceness = 10

func renice(group int) error {
	err := syscall.Setpriority(syscall.PRIO_PGRP, group, niceness)
	if errors.Is(err, syscall.EACCES) { // it has inherited a lower priority
		return nil
	}
	return err
}
