// Package hosting owns the open partitions of a node. It recovers them at start, reconciles them with the metadata log,
// and keeps their shared journal, checkpoints and disk reserve.
package hosting
