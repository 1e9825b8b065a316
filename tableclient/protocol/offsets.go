package protocol

// BucketOffset is the state of a bucket after the rows or changes below an offset.
type BucketOffset struct {
	Bucket Bucket `json:"bucket"`
	Offset int64  `json:"offset"`
	// DeletesTo, if it is greater than Offset, also leaves out the current rows that clients have deleted between the two.
	DeletesTo int64 `json:"deletes_to,omitempty"`
}
