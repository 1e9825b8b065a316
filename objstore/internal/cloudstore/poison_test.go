package cloudstore

import "github.com/tidemark-io/tidemark/internal/base/bufpool"

// Every test of this package notices an upload that uses a part after returning it.
func init() { bufpool.Poison = true }
