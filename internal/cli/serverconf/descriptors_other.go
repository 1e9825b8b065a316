//go:build !unix

package serverconf

// DescriptorLimit returns 0: this system has no such limit to read.
func DescriptorLimit() int64 { return 0 }
