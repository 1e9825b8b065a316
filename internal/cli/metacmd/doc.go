// Package metacmd holds the commands on the metadata log: `tidemark meta`, `backup`, `restore` and `recover`.
package metacmd
