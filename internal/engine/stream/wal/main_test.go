package wal

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
)

func TestMain(m *testing.M) {
	bufpool.Poison = true
	goleak.VerifyTestMain(m)
}
