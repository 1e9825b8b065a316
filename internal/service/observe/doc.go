// Package observe turns the events of other packages into Prometheus metrics, log lines and OpenTelemetry spans. There is one file
// for each subsystem: a function that takes a registry and a logger and returns the subsystem's Events. traces.go and spans.go wrap
// such Events to make spans.
//
// Names follow Prometheus' conventions: tidemark_, the subsystem, the thing, the unit, _total for counters. A metric is
// registered when its function is called, so it is exported even while it is zero. Metrics whose number grows with topics
// or partitions say so in their help text.
//
// The engines and the libraries emit events and do not import this package. No state anywhere depends on it.
package observe
