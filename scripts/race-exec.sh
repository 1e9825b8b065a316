#!/usr/bin/env bash
# Runs a test binary for `go test -race -exec`. The timers of a testing/synctest bubble share one context of the race detector, which
# crashes when two threads fire them at once: https://github.com/golang/go/issues/78156. So such a binary gets one thread.
# The detector still finds their races, since it compares the order of accesses and not their times.
if grep -qF testing/synctest.Test "$1"; then
	export GOMAXPROCS=1
fi
# By default each process waits a second at its exit, and every simulated test is a process.
export GORACE="atexit_sleep_ms=0 ${GORACE:-}"
exec "$@"
