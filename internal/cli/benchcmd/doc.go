// Package benchcmd is `tidemark bench`: load generators, a no-op server, and what a server spends under load.
package benchcmd
