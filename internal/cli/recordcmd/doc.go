// Package recordcmd is `tidemark produce` and `tidemark consume`, with their input and output formats.
package recordcmd
