// Package datadir owns a node's data directory: its lock and identity, partition directories, checkpoint files and
// quarantine.
package datadir
