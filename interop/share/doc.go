// Package share tests share groups with Kafka's Java share consumer and tools, the command line and the example.
package share
