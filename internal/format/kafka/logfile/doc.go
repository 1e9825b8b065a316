// Package logfile names the files of a partition directory and replaces small ones atomically.
package logfile
