// Package benchcmd is `tidemark bench`: load generators, a no-op server, and what a server spends under load.
// It also has the workloads of `tidemark demo`.
package benchcmd
