// Package mirror moves topics and a consumer group from a running Apache Kafka to a cluster, through kills of both.
package mirror
