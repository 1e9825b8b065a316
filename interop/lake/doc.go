// Package lake tests that Iceberg engines read what Flight reads, through the server's catalog and through an external one.
package lake
