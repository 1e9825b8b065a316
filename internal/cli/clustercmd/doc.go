// Package clustercmd is `tidemark cluster`.
package clustercmd
