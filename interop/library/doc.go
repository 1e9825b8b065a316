// Package library tests the package tablet as a program of another module uses it: in a directory, on a real S3 server, with etcd, in
// processes that are killed, and with the server's commands.
package library
