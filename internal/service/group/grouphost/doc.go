// Package grouphost runs the group coordinator on the partitions of the offsets topic, and the transaction coordinator on those of
// __transaction_state. The latter also carries verifications and markers to the nodes that they are for.
package grouphost
