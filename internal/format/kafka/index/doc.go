// Package index reads and writes a segment's offset, time and aborted-transaction indexes in Kafka's format.
package index
