// Package objectcmd holds the commands on an object store: `tidemark object`, `wal` and `check`.
package objectcmd
