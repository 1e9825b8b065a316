// Package metastore connects a node to its metadata log: the location in etcd, online backups and producer ids.
package metastore
