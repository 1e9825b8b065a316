// Package answers tests that requests and Kafka's own tools get the answers that Apache Kafka's broker gives. Those are in
// testdata/tools; INTEROP_SERVER=kafka with -update writes them again.
package answers
