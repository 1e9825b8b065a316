// Package inspect checks and prints stored files without a server, for `tidemark log check`, `log dump` and `meta dump`.
package inspect
