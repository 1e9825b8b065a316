package server

import "github.com/tidemark-io/tidemark/internal/testing/ports"

// FreeAddr returns a free loopback HOST:PORT, reserved until the process ends.
func FreeAddr() (string, error) { return ports.Reserve(1) }

// FreeAddrs is [FreeAddr] for the first of count consecutive ports.
func FreeAddrs(count int) (string, error) { return ports.Reserve(count) }
