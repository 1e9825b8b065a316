// Package importcmd is `tidemark import`.
package importcmd
