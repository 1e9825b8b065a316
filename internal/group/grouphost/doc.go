// Package grouphost runs the group coordinator on the partitions of the offsets topic.
package grouphost
