// Package groupcmd is `tidemark group`.
package groupcmd
