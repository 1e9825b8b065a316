package protocol

// ActionCreatePartitions is [ActionCreatePartition] for up to [MaxPartitionKeys] keys.
const ActionCreatePartitions = "create_partitions"

// MaxPartitionKeys is the most keys of a [NamedPartitions].
const MaxPartitionKeys = 256

// NamedPartitions is the body of create_partitions.
type NamedPartitions struct {
	Named
	Keys []string `json:"keys"`
}

// Buckets is the result of create_partitions: the first bucket of the partition of each key.
type Buckets struct {
	Buckets []Bucket `json:"buckets"`
}
