// Package logcmd is `tidemark log`: dump, check and repair of the files of partitions.
package logcmd
