// Package s3 runs what is built on object stores against a real S3 server, which its tests start: SeaweedFS, or
// MinIO with INTEROP_S3=minio.
package s3
