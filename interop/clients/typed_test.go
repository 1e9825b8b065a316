package clients

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/harness"
)

func TestDecodedRecordsEqualThoseOfFastavroAndProtobuf(t *testing.T) {
	t.Parallel()
	s := harness.Server
	script := harness.Install.Python("typed_records.py", s.Addr(), s.FlightAddr(), s.HTTPAddr(), harness.Maker.Binary())
	_, stderr, err := harness.Bounded(t, script, 5*time.Minute)
	require.NoError(t, err, "%s", stderr)
}
