// Package heavy tests against peers that take too long to install and start for CI. `make verify` runs it with the build tag peers.
package heavy
