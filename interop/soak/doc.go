// Package soak runs the real binary under constant writes, with retention and with the intervals of its background work
// shortened to seconds. Everything that it holds must level off, and every row must leave the object store in the end.
//
// A feature joins with an entry in workloads (workloads_test.go), and a new resource with one in gauges (gauges_test.go).
// SOAK=30m makes the writes last that long instead of 40 seconds, and SOAK_INTERVAL=1s
// starts a round of writes every second instead of ten times a second.
package soak
