// Package diskformat tests that Tidemark and Apache Kafka open each other's files: written, compacted, repaired or imported.
// Below it, kafkafiles has Kafka write single partitions, and kafkadir a whole data directory.
package diskformat
