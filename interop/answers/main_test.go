package answers

import (
	"testing"

	"github.com/tidemark-io/tidemark/interop/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
