// Package producer holds a log's producer and transaction state, its snapshots, and its rebuild from the records.
package producer
