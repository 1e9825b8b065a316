#!/usr/bin/env bash
# Runs a test binary for `go test -exec`, and prints the user and system time of it and of the processes that it waited for.
# internal/testing/verify reads that line.
TIMEFORMAT=$'\nprocessor seconds: %U %S'
time "$@"
