// Package topiccmd is `tidemark topic`.
package topiccmd
