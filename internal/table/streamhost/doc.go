// Package streamhost runs a node's stream engine: its object store, its memory budget and the failover of dead nodes.
package streamhost
