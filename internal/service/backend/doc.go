// Package backend declares what the Kafka listener asks of a node and what it reports: topics, partitions, groups, the cluster, their
// errors, and the listener's events. The services implement these interfaces, so none of them imports the listener.
package backend
